package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/loopback"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node"
)

const (
	startTimeout = time.Minute
	// settleTimeout is how long the healed fleet has for its open work, before the report counts that work as lost.
	settleTimeout = 10 * time.Second
)

// fleet is the demo of three regions. Its methods must be called from one goroutine.
type fleet struct {
	regions []*region
	nodes   []*process
	servers []*http.Server
	traffic *traffic
	screen  *screen
	console string // the URL of the web console

	cancel context.CancelCauseFunc // ends the nodes and the clients
	began  time.Time
	event  string       // the latest change
	fault  atomic.Value // a string; see watchFaults
}

// Fleet runs three regions of two nodes with simulated traffic, and ends with a report. Key presses fail and heal its parts.
// Without a terminal, a script presses the keys. nodeCommand must start a process that calls FleetNode. The files stay in dir.
func Fleet(ctx context.Context, dir string, nodeCommand []string, stdin io.Reader, stdout io.Writer) error {
	f := &fleet{regions: newRegions(), traffic: newTraffic(), screen: newScreen(stdout)}
	ctx, f.cancel = context.WithCancelCause(ctx)
	defer f.close()
	fmt.Fprintf(stdout, "Starting %d regions of %d nodes.\n", len(f.regions), nodesPerRegion)
	if err := f.start(ctx, dir, nodeCommand); err != nil {
		return err
	}
	err := f.playWithKeys(ctx, stdin)
	if err == nil {
		err = f.settle(ctx)
	}
	_, writeErr := io.WriteString(stdout, f.view().report(err == nil))
	return errors.Join(err, writeErr)
}

// start starts the servers and the nodes, and then the clients.
func (f *fleet) start(ctx context.Context, dir string, nodeCommand []string) error {
	service, err := f.serve(ctx, f.traffic.serviceHandler())
	if err != nil {
		return err
	}
	f.traffic.service = service.Addr
	for _, r := range f.regions {
		if r.backend, err = f.serve(ctx, r.unlessFailed(f.traffic.modelHandler())); err != nil {
			return err
		}
	}
	if f.nodes, err = addNodes(ctx, f.regions, nodeCommand); err != nil {
		return err
	}
	proxy, err := f.serve(ctx, consoleProxy(f.nodes))
	if err != nil {
		return err
	}
	f.console = "http://" + proxy.Addr + "/console/#/regions"
	configureNodes(f.regions, dir, service.Addr)
	if err := f.startNodes(ctx); err != nil {
		return err
	}
	f.began = time.Now()
	for _, r := range f.regions {
		if err := f.traffic.start(ctx, r); err != nil {
			return err
		}
	}
	return f.watchFaults(ctx, "http://"+proxy.Addr)
}

func (f *fleet) serve(ctx context.Context, h http.Handler) (*http.Server, error) {
	s, err := loopback.Serve(ctx, node.Deps{}, h)
	if err == nil {
		f.servers = append(f.servers, s)
	}
	return s, err
}

// startNodes starts the nodes that have no process, and waits until all are ready.
func (f *fleet) startNodes(ctx context.Context) error {
	for _, p := range f.nodes {
		if p.state.Load() != killed {
			continue
		}
		if err := p.start(ctx, f.cancel); err != nil {
			return cmp.Or(context.Cause(ctx), err) // another node may have exited
		}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, fmt.Errorf("the nodes were not ready after %v", startTimeout))
	defer cancel()
	for slices.ContainsFunc(f.nodes, func(p *process) bool { return p.state.Load() != running }) {
		if !ctxtime.Sleep(ctx, 50*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// playWithKeys plays with the keyboard, or with the tour if there is no terminal.
func (f *fleet) playWithKeys(ctx context.Context, stdin io.Reader) error {
	if !f.screen.live {
		fmt.Fprintf(f.screen.w, "The console is at %s\n", f.console)
		return f.play(ctx, tour(ctx))
	}
	keys, restore := keyboard(ctx, stdin)
	if keys == nil {
		return f.play(ctx, tour(ctx))
	}
	defer restore()
	return f.play(ctx, keys)
}

// play shows the fleet and applies key presses, until one ends the demo.
func (f *fleet) play(ctx context.Context, keys <-chan byte) error {
	tick := time.NewTicker(f.screen.period())
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick.C:
			if err := f.show(); err != nil {
				return err
			}
		case key, ok := <-keys:
			if !ok || key == quitKey || key == ctrlC || key == ctrlD {
				return context.Cause(ctx)
			}
			if err := f.press(ctx, key); err != nil {
				return err
			}
		}
	}
}

func (f *fleet) show() error {
	err := f.screen.show(f.view())
	if !f.screen.live {
		f.event = "" // a log has each event once
	}
	return err
}

// press fails or heals the backend of the region whose initial is key, or kills or restarts the node or region whose number it is.
func (f *fleet) press(ctx context.Context, key byte) error {
	for _, r := range f.regions {
		switch {
		case key == f.regionKey(r):
			return f.toggleRegion(ctx, r)
		case key != r.name[0]:
		case r.failed.Load():
			r.failed.Store(false)
			f.event = r.name + "'s backend has healed."
		default:
			r.failed.Store(true)
			f.event = r.name + "'s backend has failed."
		}
	}
	i := int(key) - '1'
	if i < 0 || i >= len(f.nodes) {
		return nil
	}
	p := f.nodes[i]
	if p.state.Load() == killed {
		f.event = p.spec.ID + " restarts with its store."
		return p.start(ctx, f.cancel)
	}
	p.kill()
	f.event = p.spec.ID + " was killed. Its jobs and sessions wait on its disk."
	return nil
}

// settle stops the clients, heals everything, and waits for the open work.
func (f *fleet) settle(ctx context.Context) error {
	f.traffic.stopped.Store(true)
	for _, r := range f.regions {
		r.failed.Store(false)
	}
	f.event = "The clients have stopped. The healed fleet finishes its work."
	if err := f.show(); err != nil {
		return err
	}
	if err := f.startNodes(ctx); err != nil {
		return err
	}
	for deadline := time.Now().Add(settleTimeout); f.view().open() > 0 && time.Now().Before(deadline); {
		if !ctxtime.Sleep(ctx, 100*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
	return f.show()
}

// close ends the clients, the nodes and the servers, and waits for them.
func (f *fleet) close() {
	f.cancel(nil)
	f.traffic.clients.Wait()
	for _, p := range f.nodes {
		p.kill()
	}
	for _, r := range f.regions {
		r.transport.CloseIdleConnections()
	}
	for _, s := range f.servers {
		_ = s.Close() // the demo is over
	}
}
