package main

import (
	"context"
	"os"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/demo"
)

// demoCommand runs temporary nodes with simulated backends and clients.
type demoCommand struct {
	Console bool `xor:"demo" help:"Keep a node busy with model calls and jobs, and print the address of its web console."`
	Fleet   bool `xor:"demo" help:"Run three regions of two nodes, and fail backends, nodes and regions with key presses."`
	Replay  bool `xor:"demo" help:"Serve a page that streams an answer through fetch and a WebSocket, with and without replay, and can cut the network."`
}

func (c demoCommand) Run(p *process) error {
	return p.inTempDir("aquifer-demo-", func(ctx context.Context, dir string) error {
		switch {
		case c.Fleet:
			self, err := os.Executable()
			if err != nil {
				return err
			}
			return demo.Fleet(ctx, dir, []string{self, "demo-node"}, p.stdin, p.stdout)
		case c.Replay:
			return demo.Replay(ctx, dir, p.stdout)
		case c.Console:
			return demo.Console(ctx, dir, p.stdout)
		default:
			return demo.Overload(ctx, dir, p.stdout)
		}
	})
}

func (*demoCommand) examples() string {
	return `For 30 s, the demo overloads two copies of a simulated service, one directly and one through a node.
It shows the useful work of each, and how long a light user waits. Everything runs in this process on
loopback ports, and the demo removes its files when it ends.

With --console, one user's coding agents fill two simulated GPU servers while another user chats.

With --fleet, each of the six nodes is a process. The distances, backends and clients are simulated.
Without a terminal, the demo fails a backend, a node and a region by itself. It ends with a report.
It has no Valkey, so the jobs of a lost region wait until that region returns.

With --replay, all four answers come from the same plain backend through a route with replay.
Below them, a slow tool runs as a job, and its result arrives in a chat even if you close the tab.

Try next: aquifer proxy --help
`
}

// demoNodeCommand is a node's process in "aquifer demo --fleet".
type demoNodeCommand struct{}

func (demoNodeCommand) Run(p *process) error { return demo.FleetNode(context.Background(), p.stdin) }
