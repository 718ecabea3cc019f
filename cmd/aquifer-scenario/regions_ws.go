package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	wsclient "github.com/aquifer-fleet/aquifer/websocket/client"
)

const (
	wsClients = 100
	// wsIdleTimeout is how long a client takes to notice a frozen node, which otherwise pings it every second.
	wsIdleTimeout = 5 * time.Second
	// wsSettle is how long the sessions continue in their new region.
	wsSettle = 4 * time.Second
)

// regionLoss is a way to lose a region's nodes. after runs when the sessions have moved.
type regionLoss struct {
	name        string
	lose, after func(*member) error
}

// wsResult is the outcome of the sessions of a lost region.
type wsResult struct {
	loss          string
	intact, seen  int
	resumedWithin time.Duration
	faults        []error
}

// loseWebSocketRegion takes ord away from its WebSocket clients, in two ways. A frozen region later returns and still has
// its backend connections. The fleet must share a Valkey, and has no ord afterwards.
func (f *regionalFleet) loseWebSocketRegion(ctx context.Context) (results []wsResult, err error) {
	ln, err := listen("127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	backend := &feed{commands: make(map[string]int)}
	stop := serve(ln, backend)
	defer func() { err = errors.Join(err, stop()) }()
	for _, loss := range []regionLoss{
		{"frozen", (*member).Freeze, (*member).Thaw},
		{"killed", func(m *member) error { m.kill(); return nil }, func(*member) error { return nil }},
	} {
		w := &wsRun{fleet: f, backend: backend, loss: loss}
		w.addSessions("ws://" + ln.Addr().String())
		took, err := w.move(ctx)
		if err != nil {
			return nil, fmt.Errorf("WebSocket clients of a %s region: %w", loss.name, err)
		}
		results = append(results, w.verify(ctx, took))
	}
	return results, nil
}

// wsRun is one loss of a region. Its clients have one URL, which leads to the region in entry as an anycast address would.
type wsRun struct {
	fleet    *regionalFleet
	backend  *feed
	loss     regionLoss
	entry    atomic.Value // endpoint
	dials    atomic.Int64
	sessions []*feedSession
}

func (w *wsRun) addSessions(backendURL string) {
	anycast := &http.Client{Transport: &http.Transport{DialContext: w.dial}}
	kinds := []string{backendResends, backendForgets, backendRaw}
	for i := range wsClients {
		kind := kinds[i%len(kinds)]
		w.sessions = append(w.sessions, &feedSession{kind: kind, cfg: wsclient.Config{
			URL: "ws://localhost", SessionID: fmt.Sprint(w.loss.name, "-", kind, "-", i), Upstream: backendURL + "/" + kind,
			Raw: kind == backendRaw, HTTPClient: anycast, IdleTimeout: wsIdleTimeout,
		}})
	}
}

func (w *wsRun) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	region, _ := w.entry.Load().(endpoint)
	return new(net.Dialer).DialContext(ctx, network, w.fleet.nodes[region][w.dials.Add(1)%nodesPerRegion].Addr)
}

// move starts the sessions in ord and loses that region. It returns how long the last session took to continue in ams.
func (w *wsRun) move(ctx context.Context) (took time.Duration, err error) {
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w.entry.Store(ord)
	for _, s := range w.sessions {
		clients.Go(func() { s.run(ctx) })
	}
	if err := w.awaitEvents(ctx, time.Time{}); err != nil {
		return 0, err
	}
	w.entry.Store(ams)
	if err := w.eachNode(w.loss.lose); err != nil {
		return 0, err
	}
	lost := time.Now()
	err = w.awaitEvents(ctx, lost)
	took = time.Since(lost)
	return took, errors.Join(err, w.eachNode(w.loss.after), pause(ctx, wsSettle), w.awaitCommands(ctx))
}

func (w *wsRun) eachNode(do func(*member) error) (err error) {
	for _, m := range w.fleet.nodes[ord] {
		err = errors.Join(err, do(m))
	}
	return err
}

// awaitEvents waits until every session has an event from a backend connection that was opened after t.
func (w *wsRun) awaitEvents(ctx context.Context, t time.Time) error {
	return w.awaitAll(ctx, "got no event", func(s *feedSession) bool { return s.resumedSince(t) })
}

// awaitCommands waits until the backend has the command that is now the newest of each session.
func (w *wsRun) awaitCommands(ctx context.Context) error {
	newest := make(map[*feedSession]*string)
	return w.awaitAll(ctx, "lost a command", func(s *feedSession) bool {
		newest[s] = cmp.Or(newest[s], s.newest.Load())
		return newest[s] != nil && w.backend.executions(*newest[s]) > 0
	})
}

func (w *wsRun) awaitAll(ctx context.Context, failure string, done func(*feedSession) bool) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for waiting := slices.Clone(w.sessions); ; {
		waiting = slices.DeleteFunc(waiting, done)
		if len(waiting) == 0 {
			return nil
		}
		if !ctxtime.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("session %s %s in %v: %w", waiting[0].cfg.SessionID, failure, w.entry.Load(), ctx.Err())
		}
	}
}

// verify compares what each client has seen with a replay through a third region.
func (w *wsRun) verify(ctx context.Context, took time.Duration) wsResult {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	w.entry.Store(iad)
	errs := make([]error, len(w.sessions))
	var replays sync.WaitGroup
	for i, s := range w.sessions {
		replays.Go(func() {
			recorded, err := s.transcript(ctx)
			errs[i] = cmp.Or(s.err, err, s.checkEvents(recorded), s.checkCommands(w.backend))
		})
	}
	replays.Wait()
	result := wsResult{loss: w.loss.name, resumedWithin: took}
	for i, s := range w.sessions {
		result.seen += len(s.seen)
		if errs[i] != nil {
			result.faults = append(result.faults, fmt.Errorf("session %s: %w", s.cfg.SessionID, errs[i]))
		} else {
			result.intact++
		}
	}
	return result
}

func writeWebSockets(w io.Writer, results []wsResult) {
	fmt.Fprintln(w, "| Region | WebSocket clients | Saw each recorded event once | Events | All continued after s |")
	fmt.Fprintln(w, "|---|--:|--:|--:|--:|")
	for _, r := range results {
		fmt.Fprintf(w, "| %s | %d | %d | %d | %.1f |\n", r.loss, wsClients, r.intact, r.seen, r.resumedWithin.Seconds())
	}
	fmt.Fprintln(w)
}

func checkWebSockets(results []wsResult) (err error) {
	for _, r := range results {
		err = errors.Join(err, errors.Join(r.faults[:min(len(r.faults), maxFaults)]...))
	}
	return err
}
