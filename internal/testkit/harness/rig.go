package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// Rig is a temporary directory and the servers that run in it. It is not safe for concurrent use.
type Rig struct {
	Dir     string
	servers []*Supervisor
}

// WithRig calls use with a new rig under parent, or under the system's temporary directory if parent is empty. It then kills the
// rig's servers and removes its files.
func WithRig(parent, prefix string, use func(*Rig) error) (err error) {
	r := &Rig{}
	r.Dir, err = os.MkdirTemp(parent, prefix)
	if err != nil {
		return fmt.Errorf("temporary directory: %w", err)
	}
	defer func() {
		for _, s := range r.servers {
			s.Kill()
		}
		err = errors.Join(err, os.RemoveAll(r.Dir))
	}()
	return use(r)
}

// Start starts a server that ends with the rig, even if it is restarted in between.
func (r *Rig) Start(ctx context.Context, s *Supervisor) error {
	r.servers = append(r.servers, s)
	return s.Start(ctx)
}

// StartTogether is Start for servers that are ready only once the others run.
func (r *Rig) StartTogether(ctx context.Context, servers ...*Supervisor) error {
	r.servers = append(r.servers, servers...)
	var starting errgroup.Group
	for _, s := range servers {
		starting.Go(func() error { return s.Start(ctx) })
	}
	return starting.Wait()
}

// Stop stops the servers gracefully, in the reverse order of their starts. limit applies to each.
func (r *Rig) Stop(limit time.Duration) (err error) {
	for _, s := range slices.Backward(r.servers) {
		err = errors.Join(err, s.Stop(limit))
	}
	return err
}
