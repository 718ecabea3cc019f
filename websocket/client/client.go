// Package client keeps a WebSocket session with an Aquifer node alive across lost connections and restarts.
//
// A [Client] reconnects with jittered backoff, resumes from its cursor, resends unrecorded commands under the
// same ID and drops duplicates. It never skips messages silently: a transcript that no longer holds everything
// after the cursor ends [Client.Run] with a [*GapError], and where the node may have missed backend messages, the handler
// gets a [protocol.TypeLoss]. The client keeps its state in memory only.
package client

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// Client is one end of a session. Its methods may be called concurrently, also from the handler.
type Client struct {
	cfg      Config
	endpoint *url.URL
	outbox   *outbox
	reported recentCursors // commands already reported as maybe_executed; owned by Run
	running  atomic.Bool
	closed   chan struct{}
	close    func() // closes closed once

	mu     sync.Mutex // guards cursor, which Run writes and any goroutine reads
	cursor protocol.Cursor
}

// New checks cfg and returns a client. It does not connect; [Client.Run] does.
func New(cfg Config) (*Client, error) {
	endpoint, err := parseEndpoint(cfg.URL)
	if err != nil {
		return nil, err
	}
	if cfg, err = cfg.complete(); err != nil {
		return nil, err
	}
	c := &Client{cfg: cfg, endpoint: endpoint, outbox: newOutbox(cfg.MaxPending), closed: make(chan struct{}), cursor: cfg.After}
	c.close = sync.OnceFunc(func() { close(c.closed) })
	return c, nil
}

// Handler processes one message: an ack, an event, a loss marker, a command_recorded, a status, an error or
// news of a live job. Acks, events and markers arrive once each, in the order of the transcript. If the handler returns
// an error, Run returns it and the cursor stays before the message.
//
// The client does not read or answer pings while the handler runs, so a handler that blocks for long loses the connection.
type Handler func(protocol.Envelope) error

// Run connects and calls handle for each message, reconnecting as often as needed. It returns
//
//   - nil after [Client.Close], or when the backend ends the session with close code 1000;
//   - the context's cause when ctx ends;
//   - a [*GapError] when the transcript no longer holds everything after the cursor;
//   - a [*HandshakeError] when the node rejects the handshake for good;
//   - a [*RefusedError] when the backend rejects the credentials;
//   - a [*CloseError] when the node or the backend ends the session otherwise;
//   - the handler's error.
//
// Run may be called again after it has returned. The cursor and the unrecorded commands carry over.
func (c *Client) Run(ctx context.Context, handle Handler) error {
	if c.running.Swap(true) {
		return errors.New("the client is already running")
	}
	defer c.running.Store(false)
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel(nil)
	watcher.Go(func() {
		select {
		case <-c.closed:
			cancel(ErrClosed)
		case <-ctx.Done():
		}
	})
	if err := c.reconnectLoop(ctx, handle); !errors.Is(err, ErrClosed) {
		return err
	}
	return nil
}

// maxUnavailableDoublings bounds the backoff while a node waits for a transcript, so that the client returns soon after it.
const maxUnavailableDoublings = 4

func (c *Client) reconnectLoop(ctx context.Context, handle Handler) error {
	for failures := 0; ; failures++ {
		s := &socket{client: c, handle: handle}
		err := s.run(ctx)
		lost, retry := errors.AsType[*lostError](err)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !retry:
			return err
		case s.healthy:
			failures = 0
		case s.unavailable:
			failures = min(failures, maxUnavailableDoublings)
		}
		delay := max(time.Until(s.notBefore), 0) + c.cfg.backoff(failures)
		if c.cfg.OnRetry != nil {
			c.cfg.OnRetry(lost.cause, delay)
		}
		if !ctxtime.Sleep(ctx, delay) {
			return context.Cause(ctx)
		}
	}
}

// Command is a message for the backend.
type Command struct {
	// ID must be unique in the session: the node records and forwards each ID once. Empty means a random ID.
	ID string
	// Payload is one JSON value.
	Payload json.RawMessage
}

// Send queues a command and returns its ID. It works with or without a connection. Commands are sent in the order in
// which they were queued, and again on each new connection until the handler gets their command_recorded.
//
// Send blocks while Config.MaxPending commands are unrecorded. Only Run makes room, so a handler that sends must pass
// a context with a deadline.
func (c *Client) Send(ctx context.Context, cmd Command) (id string, err error) {
	if cmd.ID == "" {
		cmd.ID = rand.Text()
	}
	e := protocol.Envelope{Type: protocol.TypeCommand, MessageID: cmd.ID, Payload: cmd.Payload}
	if err := e.CheckClient(); err != nil {
		return "", err
	}
	if !utf8.ValidString(cmd.ID) {
		return "", fmt.Errorf("message_id must be valid UTF-8, got %q", cmd.ID)
	}
	if !json.Valid(cmd.Payload) || !utf8.Valid(cmd.Payload) {
		return "", fmt.Errorf("payload must be one JSON value in UTF-8, got %.64q", cmd.Payload)
	}
	message := e.AppendJSON(nil)
	if len(message) > c.cfg.MaxMessageBytes {
		return "", fmt.Errorf("a command must have at most %d bytes, got %d", c.cfg.MaxMessageBytes, len(message))
	}
	if err := c.outbox.add(ctx, c.closed, cmd.ID, message); err != nil {
		return "", err
	}
	return cmd.ID, nil
}

// Cancel cancels a live job and the groups that it waits for. It does not block, and works with or without a
// connection: the request is sent on each one that shows the job. The job's final event confirms it. If the handler
// gets [protocol.ReasonCancelFailed] instead, call it again.
func (c *Client) Cancel(jobID string) error {
	if !c.cfg.Live {
		return errors.New("a cancellation requires Config.Live")
	}
	c.outbox.cancel(jobID)
	return nil
}

// Pending returns the IDs of the commands that the node has not confirmed, oldest first. Some may be recorded all the same.
func (c *Client) Pending() []string { return c.outbox.ids() }

// Cursor returns the position after the last ack, event or loss marker that the handler has processed. It includes the transcript's
// epoch. Store it and pass it as Config.After to resume in another process.
func (c *Client) Cursor() protocol.Cursor {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cursor
}

// Rewind accepts a replay gap: the next Run replays what the transcript still holds, within Config.Last or Config.From.
// Call it between two Runs.
func (c *Client) Rewind() { c.setCursor(protocol.Cursor{}) }

func (c *Client) setCursor(to protocol.Cursor) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cursor = to
}

// Close ends Run with close code 1000, which the node passes to the backend. It does not wait, and it abandons the pending
// commands. To leave a session that will be resumed, cancel Run's context instead.
func (c *Client) Close() { c.close() }
