package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	wsclient "github.com/aquifer-fleet/aquifer/websocket/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// commandEvery is the number of events for which a session sends one command.
const commandEvery = 5

// feedSession is one client of a feed.
type feedSession struct {
	cfg  wsclient.Config
	kind string
	// graceful is true if the session's nodes shut down in order, which need not leave a loss marker.
	graceful bool
	// opened is when the backend connection of the newest event was opened.
	opened atomic.Pointer[time.Time]
	// newest is the payload of the newest command.
	newest atomic.Pointer[string]

	// The goroutine of run owns these until it returns.
	seen     []protocol.Envelope // events and loss markers
	commands []string            // their payloads
	err      error
}

// run receives events and sends commands until ctx ends.
func (s *feedSession) run(ctx context.Context) {
	c, err := wsclient.New(s.cfg)
	if err == nil {
		err = c.Run(ctx, func(e protocol.Envelope) error { return s.handle(ctx, c, e) })
	}
	if ctx.Err() == nil {
		s.err = fmt.Errorf("the client has ended: %w", err)
	}
}

func (s *feedSession) handle(ctx context.Context, c *wsclient.Client, e protocol.Envelope) error {
	if !isRecorded(e) {
		return nil
	}
	s.seen = append(s.seen, e)
	if e.Type == protocol.TypeLoss {
		return nil
	}
	var event feedEvent
	if err := json.Unmarshal(e.Payload, &event); err != nil {
		return err
	}
	if !s.resumedSince(event.Opened) {
		s.opened.Store(&event.Opened)
	}
	if len(s.seen)%commandEvery != 0 {
		return nil
	}
	payload := fmt.Sprintf(`"%s/%d"`, s.cfg.SessionID, len(s.seen))
	s.commands = append(s.commands, payload)
	s.newest.Store(&payload)
	_, err := c.Send(ctx, wsclient.Command{Payload: []byte(payload)})
	return err
}

func isRecorded(e protocol.Envelope) bool {
	return e.Type == protocol.TypeEvent || e.Type == protocol.TypeLoss
}

// resumedSince reports whether the session has had an event from a backend connection that was opened after t.
func (s *feedSession) resumedSince(t time.Time) bool {
	opened := s.opened.Load()
	return opened != nil && opened.After(t)
}

var errReplayed = errors.New("the replay is complete")

// transcript replays the session from its start.
func (s *feedSession) transcript(ctx context.Context) (recorded []protocol.Envelope, err error) {
	c, err := wsclient.New(s.cfg)
	if err != nil {
		return nil, err
	}
	err = c.Run(ctx, func(e protocol.Envelope) error {
		if e.State == protocol.StateReplayComplete {
			return errReplayed
		}
		if isRecorded(e) {
			recorded = append(recorded, e)
		}
		return nil
	})
	if errors.Is(err, errReplayed) {
		err = nil
	}
	return recorded, err
}

// checkEvents requires that the client has seen the start of the transcript, each entry once and in order. A backend that
// resends must have lost nothing, and for any other the client must have been told of the loss.
func (s *feedSession) checkEvents(recorded []protocol.Envelope) error {
	same := func(a, b protocol.Envelope) bool { return a.StreamID == b.StreamID && a.MessageID == b.MessageID }
	if len(recorded) < len(s.seen) || !slices.EqualFunc(s.seen, recorded[:len(s.seen)], same) {
		return fmt.Errorf("its %d messages are not the first of the %d recorded ones", len(s.seen), len(recorded))
	}
	if s.kind != backendResends {
		if !s.graceful && !slices.ContainsFunc(s.seen, func(e protocol.Envelope) bool { return e.Type == protocol.TypeLoss }) {
			return errors.New("it has no loss marker")
		}
		return nil
	}
	for i, e := range s.seen {
		if e.MessageID != fmt.Sprint(i+1) {
			return fmt.Errorf("message %d is the %s %q", i+1, e.Type, e.MessageID)
		}
	}
	return nil
}

// checkCommands requires that no command has reached the backend twice.
func (s *feedSession) checkCommands(backend *feed) error {
	for _, payload := range s.commands {
		if n := backend.executions(payload); n > 1 {
			return fmt.Errorf("the command %s arrived %d times", payload, n)
		}
	}
	return nil
}
