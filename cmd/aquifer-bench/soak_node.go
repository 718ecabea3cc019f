package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// soakedNode is a node that one goroutine restarts while another samples it.
type soakedNode struct {
	*dispatcher
	clk     clock
	start   atomic.Int64 // the number of the present start, from 1; 0 during a restart
	crashes []int64      // when the node was killed, ns of the shared clock
}

// restarts restarts the node at the given offsets from begin, alternating between SIGKILL and SIGTERM.
func (n *soakedNode) restarts(ctx context.Context, begin int64, moments []time.Duration) error {
	for i, m := range moments {
		if !ctxtime.Sleep(ctx, time.Duration(begin+int64(m)-n.clk.now())) {
			return ctx.Err()
		}
		previous := n.start.Swap(0)
		if i%2 == 0 {
			n.crashes = append(n.crashes, n.clk.now())
			n.Kill()
		} else if err := n.Stop(stopTimeout); err != nil {
			return fmt.Errorf("restart %d: %w", i+1, err)
		}
		if err := n.Start(ctx); err != nil {
			return fmt.Errorf("restart %d: %w", i+1, err)
		}
		n.start.Store(previous + 1)
	}
	return nil
}

// takeSample measures the node's resource use. It returns false during a restart, and an error if the node exited unexpectedly.
func (n *soakedNode) takeSample(ctx context.Context) (sample, bool, error) {
	start, process := n.start.Load(), n.Process()
	goroutines := n.goroutines(ctx)
	u, err := n.Usage()
	size, sizeErr := sizeOf(n.data)
	if start == 0 || start != n.start.Load() {
		return sample{}, false, nil
	}
	if err := errors.Join(err, sizeErr); err != nil {
		return sample{}, false, fmt.Errorf("the node exited unexpectedly (%w)\n%s", err, process.Tail())
	}
	return sample{Start: int(start), RSS: u.RSS, Goroutines: goroutines, Files: u.Files, Database: size}, true, nil
}
