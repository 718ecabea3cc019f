package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/loopback"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node"
)

// nodeSpec is what the fleet's demo writes to the standard input of a node's process.
type nodeSpec struct {
	ID, Dir, YAML string
	Environ       []string
	RoundTrips    map[string]time.Duration // to the addresses of the nodes in other regions
}

// FleetNode runs one node of Fleet, which configures it through stdin. It returns when stdin ends, so that no node outlives the demo.
// The caller must then exit.
func FleetNode(ctx context.Context, stdin io.Reader) error {
	signal.Ignore(os.Interrupt, syscall.SIGHUP) // the terminal sends these to the demo too, which ends its nodes
	var spec nodeSpec
	if err := json.NewDecoder(stdin).Decode(&spec); err != nil {
		return fmt.Errorf("reading the node's configuration: %w", err)
	}
	ended := make(chan error, 2)
	go func() {
		_, err := io.Copy(io.Discard, stdin)
		ended <- err
	}()
	go func() {
		n, err := loopback.StartNode(ctx, loopback.NodeOptions{
			ID: spec.ID, Dir: spec.Dir, YAML: spec.YAML, Environ: spec.Environ, Deps: node.Deps{Dial: spec.dial},
		})
		if err == nil {
			<-n.Done
			err = n.Stop()
		}
		ended <- err
	}()
	return <-ended
}

// dial opens a connection with the simulated distance of its address.
func (s nodeSpec) dial(ctx context.Context, network, address string) (net.Conn, error) {
	roundTrip := s.RoundTrips[address]
	if roundTrip > 0 && !ctxtime.Sleep(ctx, roundTrip) {
		return nil, ctx.Err()
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil || roundTrip == 0 {
		return conn, err
	}
	return distantConn{conn, roundTrip}, nil
}

// A distantConn delays each write by a whole round trip. The sender of a request then sees the same times as on a long link.
type distantConn struct {
	net.Conn
	roundTrip time.Duration
}

func (c distantConn) Write(b []byte) (int, error) {
	<-time.After(c.roundTrip)
	return c.Conn.Write(b)
}
