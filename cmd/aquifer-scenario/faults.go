package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// pause waits for d, or returns an error if ctx ends first.
func pause(ctx context.Context, d time.Duration) error {
	ctxtime.Sleep(ctx, d)
	return ctx.Err()
}

// disturb records the start of a fault at an endpoint that can cause duplicate executions. Calling end records its end.
func (w *testbed) disturb(what string, at endpoint) (end func()) {
	return w.record(disturbance{What: what, Place: at, From: time.Now()})
}

func (w *testbed) record(d disturbance) (end func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.disturbed = append(w.disturbed, d)
	i := len(w.disturbed) - 1
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.disturbed[i].Until = time.Now()
	}
}

// account returns the outcomes of the jobs so far.
func (w *testbed) account() account {
	w.mu.Lock()
	disturbed := slices.Clone(w.disturbed)
	w.mu.Unlock()
	a := w.ledger.judge(disturbed)
	a.PeakRPS = w.ledger.peakRate(disturbed)
	a.checkSharedLimit(w.sharedRPS, w.size)
	return a
}

// crash kills a node and restarts it after down. If volumeLost is set, it deletes the node's data first.
func (w *testbed) crash(ctx context.Context, m *member, down time.Duration, volumeLost bool) error {
	what := "kill -9"
	if volumeLost {
		what = "volume lost"
	}
	at := time.Now()
	m.kill()
	end := w.record(disturbance{What: what, Place: m.id, From: at, Volume: volumeLost})
	defer end()
	if volumeLost {
		if err := m.destroy(); err != nil {
			return err
		}
	}
	if err := w.awaitNotice(ctx, m.id, at, down); err != nil {
		return err
	}
	if err := pause(ctx, time.Until(at.Add(down))); err != nil {
		return err
	}
	return m.start(ctx)
}

// awaitNotice waits until no running node lists the dead node, for at most limit. It returns immediately with the static provider,
// which does not detect failures.
func (w *testbed) awaitNotice(ctx context.Context, gone endpoint, since time.Time, limit time.Duration) error {
	if w.provider == "static" {
		return nil
	}
	ctx, cancel := context.WithDeadline(ctx, since.Add(limit))
	defer cancel()
	for {
		if w.unseen(ctx, gone) {
			w.noticed = max(w.noticed, time.Since(since))
			return nil
		}
		if err := pause(ctx, 50*time.Millisecond); err != nil {
			return fmt.Errorf("%s was still seen %s after its death", gone, time.Since(since).Round(time.Millisecond))
		}
	}
}

func (w *testbed) unseen(ctx context.Context, gone endpoint) bool {
	for _, m := range w.up() {
		if seen, err := m.sees(ctx); err != nil || seen[gone] {
			return false
		}
	}
	return true
}

// eachPeer calls inject for all nodes except id.
func (w *testbed) eachPeer(id endpoint, inject func(peer endpoint) error) (err error) {
	for _, m := range w.members {
		if m.id != id {
			err = errors.Join(err, inject(m.id))
		}
	}
	return err
}

// isolate drops all data between a node and its peers.
func (w *testbed) isolate(id endpoint) error {
	return w.eachPeer(id, func(peer endpoint) error { return errors.Join(w.net.drop(id, peer), w.net.drop(peer, id)) })
}

// nodeIDs returns the IDs of all nodes.
func (w *testbed) nodeIDs() (ids []endpoint) {
	for _, m := range w.members {
		ids = append(ids, m.id)
	}
	return ids
}

// during calls begin to inject network faults, waits for d, and then heals the network.
func (w *testbed) during(ctx context.Context, d time.Duration, begin func() error) error {
	defer w.net.heal(context.WithoutCancel(ctx))
	if err := begin(); err != nil {
		return err
	}
	return pause(ctx, d)
}
