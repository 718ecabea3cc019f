package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// redeploy runs the script again with a new API token, and restarts the nodes under WebSocket sessions.
func (r *flyRun) redeploy(ctx context.Context) (_ string, err error) {
	ln, err := listen("127.0.0.1:0")
	if err != nil {
		return "", err
	}
	w := &wsRun{fleet: r.fleet, backend: &feed{commands: make(map[string]int)}, loss: regionLoss{name: "redeployed"}}
	stop := serve(ln, w.backend)
	defer func() { err = errors.Join(err, stop()) }()
	w.addSessions("ws://" + ln.Addr().String())
	if err := r.restartUnderSessions(ctx, w); err != nil {
		return "", err
	}
	result, commands := w.verify(ctx, 0), 0
	for _, s := range w.sessions {
		arrived, err := s.checkNoCommandSkipped(w.backend)
		commands += arrived
		if err := errors.Join(err, s.checkNoEventSkipped(w.backend)); err != nil {
			result.faults = append(result.faults, err)
		}
	}
	afterwards := inOrder(
		r.callEverywhere("old-client", http.StatusUnauthorized), r.callEverywhere("new-client", http.StatusOK), eventually(r.usageMatches),
	)(ctx)
	return fmt.Sprintf("%d sessions kept %d events and %d commands; every node rejects the replaced token", result.intact, result.seen, commands),
		errors.Join(checkWebSockets([]wsResult{result}), afterwards)
}

// restartUnderSessions restarts one node at a time, as flyctl does. The sessions begin in ord, and reconnect through ams.
func (r *flyRun) restartUnderSessions(ctx context.Context, w *wsRun) error {
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w.entry.Store(ord)
	for _, s := range w.sessions {
		s.cfg.Token, s.graceful = tokenOf("ada"), true
		s.cfg.IdleTimeout = 0 // the default, which exceeds the recipe's ping interval
		clients.Go(func() { s.run(ctx) })
	}
	if err := errors.Join(w.awaitEvents(ctx, time.Time{}), r.deploy(ctx, "new-client")); err != nil {
		return err
	}
	w.entry.Store(ams)
	var lastRegionBegan time.Time
	for _, region := range allRegions() {
		lastRegionBegan = time.Now()
		for _, m := range r.fleet.nodes[region] {
			if err := inOrder(do(m.terminate), m.start)(ctx); err != nil {
				return err
			}
		}
	}
	return errors.Join(w.awaitEvents(ctx, lastRegionBegan), pause(ctx, wsSettle), w.awaitCommands(ctx))
}

// checkNoCommandSkipped requires that the backend has every command before the last one that arrived, and returns their number.
func (s *feedSession) checkNoCommandSkipped(backend *feed) (arrived int, _ error) {
	for i, payload := range s.commands {
		if backend.executions(payload) == 0 {
			continue
		}
		if arrived < i {
			return arrived, fmt.Errorf("the command %s never arrived", s.commands[arrived])
		}
		arrived++
	}
	return arrived, nil
}

// checkNoEventSkipped requires that the client has every event that a backend sent, even if that backend cannot resend.
func (s *feedSession) checkNoEventSkipped(backend *feed) error {
	if s.kind == backendResends {
		return nil // checkEvents compares its numbers, which continue across connections
	}
	seen := make(map[int64]int) // by connection
	var newest int64
	for _, e := range s.seen {
		if e.Type != protocol.TypeEvent {
			continue
		}
		var event feedEvent
		if err := json.Unmarshal(e.Payload, &event); err != nil {
			return err
		}
		newest = event.Opened.UnixNano()
		seen[newest]++
	}
	delete(seen, newest) // the client left it while it was open
	for connection, got := range seen {
		if sent, _ := backend.lastSent.Load(connection); sent != got {
			return fmt.Errorf("session %s got %d of the %v events of the connection opened at %s",
				s.cfg.SessionID, got, sent, time.Unix(0, connection).UTC().Format(time.TimeOnly))
		}
	}
	return nil
}
