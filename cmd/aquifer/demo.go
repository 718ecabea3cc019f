package main

import (
	"context"
	"os"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/demo"
)

// demoCommand runs temporary nodes with simulated backends and clients.
type demoCommand struct {
	Console bool `xor:"demo" help:"Keep the demo running with simulated traffic, and print the address of its web console."`
	Fleet   bool `xor:"demo" help:"Run three regions of two nodes, and fail their backends and nodes with key presses."`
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
		case c.Console:
			return demo.Console(ctx, dir, p.stdout)
		default:
			return demo.Burst(ctx, dir, p.stdout)
		}
	})
}

func (*demoCommand) examples() string {
	return `The demo starts a node with a temporary store, a target limited to 5 requests a second, and a webhook
receiver, all in this process on loopback ports. It removes its files when it ends. It animates the
progress on a terminal, and writes one line a second to a file or a pipe.

With --console, one user's coding agents fill two simulated GPU servers while another user chats.

With --fleet, each of the six nodes is a process. The distances, backends and clients are simulated.
Without a terminal, the demo fails a backend and kills a node by itself. It ends with a report.

Try next: aquifer proxy --help
`
}

// demoNodeCommand is a node's process in "aquifer demo --fleet".
type demoNodeCommand struct{}

func (demoNodeCommand) Run(p *process) error { return demo.FleetNode(context.Background(), p.stdin) }
