package main

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

// step is one action or check of a scripted scenario. An error ends the scenario.
type step func(context.Context) error

// patience is the time limit for a state that a node should reach within a second or two.
const patience = 15 * time.Second

// runScript runs the steps, and returns the outcomes of all jobs once they have finished.
func (w *testbed) runScript(ctx context.Context, steps []step) (account, error) {
	w.times.settle, w.times.linger, w.load.noBusy = 2*patience, 2*time.Second, true
	var a account
	err := inOrder(steps...)(ctx)
	if err != nil {
		a = w.account().cutShort()
	} else {
		err = w.finish(ctx)
		a = w.account()
	}
	a.Observed = w.observed
	a.faults = append(w.unmet, a.faults...)
	return a, err
}

// finish waits until all acknowledged jobs have finished, and then briefly for duplicates.
func (w *testbed) finish(ctx context.Context) error {
	loaded := make(chan struct{})
	close(loaded)
	return w.settle(ctx, loaded)
}

func inOrder(steps ...step) step {
	return func(ctx context.Context) error {
		for _, s := range steps {
			if err := s(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

// together runs steps concurrently, and waits for all of them.
func together(steps ...step) step {
	return func(ctx context.Context) error {
		group, ctx := errgroup.WithContext(ctx)
		for _, s := range steps {
			group.Go(func() error { return s(ctx) })
		}
		return group.Wait()
	}
}

func do(action func() error) step { return func(context.Context) error { return action() } }

func after(d time.Duration) step { return func(ctx context.Context) error { return pause(ctx, d) } }

func eventually(check step) step {
	return func(ctx context.Context) error { return await(ctx, patience, check) }
}

// expect fails the scenario if check does, but lets it continue, so that the report shows what happens to the jobs.
func (w *testbed) expect(check step) step {
	return func(ctx context.Context) error {
		if err := check(ctx); err != nil {
			w.unmet = append(w.unmet, err.Error())
		}
		return ctx.Err()
	}
}

// launch starts Valkey and the first nodes, and waits until they have formed their cluster.
func (w *testbed) launch(nodes int) step {
	return inOrder(func(ctx context.Context) error { return w.start(ctx, nodes) }, w.converged)
}

// set sets a variable for the next start of every node.
func (w *testbed) set(name, value string) {
	for _, m := range w.members {
		m.Env[name] = value
	}
}

// pauseTarget keeps the running nodes' jobs queued until resumeTarget, or until a node loses its disk.
func (w *testbed) pauseTarget(ctx context.Context) error  { return w.postToTarget(ctx, "/pause") }
func (w *testbed) resumeTarget(ctx context.Context) error { return w.postToTarget(ctx, "/resume") }

func (w *testbed) postToTarget(ctx context.Context, action string) error {
	for _, m := range w.up() {
		url := "http://" + m.Addr + "/targets/" + strings.TrimPrefix(w.load.target, "http://") + action
		if status, err := w.load.post(ctx, url); err != nil {
			return err
		} else if status != http.StatusOK {
			return fmt.Errorf("POST %s: status %d", url, status)
		}
	}
	return nil
}

// replaceDisk kills a node and starts it on an empty disk.
func (w *testbed) replaceDisk(m *member) step {
	return inOrder(do(func() error { return w.wipe(m) }), m.start)
}

// hasState checks the state of the node's replication.
func (m *member) hasState(want string) step {
	return func(ctx context.Context) error {
		r, err := m.replication(ctx)
		if err == nil && (r == nil || r.State != want) {
			err = fmt.Errorf("the replication of %s is %+v, expected the state %s", m.id, r, want)
		}
		return err
	}
}

// command sends a command that must return OK.
func (s *valkeyServer) command(line string) step {
	return func(ctx context.Context) error { return s.await(ctx, line, "+OK") }
}

func (s *valkeyServer) crash(context.Context) error {
	s.kill()
	return nil
}
