package demo

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

const (
	sessionsPerRegion = 4
	messageInterval   = time.Second
)

// serveSocket is the WebSocket backend. It acknowledges each command, and responds with an event.
func (t *traffic) serveSocket(w http.ResponseWriter, r *http.Request) {
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{protocol.Subprotocol}})
	if err != nil {
		return // Accept has sent the error
	}
	defer conn.CloseNow() //nolint:errcheck // the connection has ended already
	for {
		_, data, err := conn.Read(r.Context())
		if err != nil {
			return
		}
		command, err := protocol.Parse(data)
		if err != nil {
			return
		}
		id := command.MessageID
		t.messages.ran(id)
		for _, reply := range []protocol.Envelope{
			{Type: protocol.TypeAck, MessageID: id},
			{Type: protocol.TypeEvent, MessageID: "reply-" + id, CausedBy: id, Payload: command.Payload},
		} {
			if err := conn.Write(r.Context(), websocket.MessageText, reply.AppendJSON(nil)); err != nil {
				return
			}
		}
	}
}

// startSessions starts the WebSocket clients of a region. A message is done when its reply has arrived.
func (t *traffic) startSessions(ctx context.Context, r *region) error {
	for i := range sessionsPerRegion {
		c, err := client.New(client.Config{
			URL: balancerURL, SessionID: fmt.Sprintf("%s-session-%d", r.name, i+1), Upstream: "ws://" + t.service + "/socket",
			HTTPClient: &http.Client{Transport: r.transport}, MaxBackoff: 2 * time.Second,
		})
		if err != nil {
			return err
		}
		t.clients.Go(func() { t.follow(ctx, c) })
		t.every(ctx, messageInterval, func() {
			id := t.messages.begin()
			if _, err := c.Send(ctx, client.Command{ID: id, Payload: []byte(`{"text":"hello"}`)}); err != nil && ctx.Err() == nil {
				t.messages.end(id, err)
			}
		})
	}
	return nil
}

// follow reads a session until ctx ends. After a replay gap it continues with what the transcript holds.
func (t *traffic) follow(ctx context.Context, c *client.Client) {
	for {
		err := c.Run(ctx, func(m protocol.Envelope) error {
			if m.Type == protocol.TypeEvent {
				t.messages.end(m.CausedBy, nil)
			}
			return nil
		})
		if _, gap := errors.AsType[*client.GapError](err); !gap {
			return // the messages that follow stay open, and so count as lost
		}
		t.gaps.Add(1)
		c.Rewind()
	}
}
