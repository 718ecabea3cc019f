package client_test

import (
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

const heartbeat = `{"type":"heartbeat"}`

func TestMissingHeartbeatsEndAConnection(t *testing.T) {
	for name, c := range map[string]struct {
		commandBytes      int
		idleTimeout, want time.Duration
	}{
		"listening":           {want: 20 * time.Second},
		"unconfirmed command": {commandBytes: 1, want: 10 * time.Second},
		"upload":              {commandBytes: 24 << 10, want: 13 * time.Second},
		"IdleTimeout":         {commandBytes: 1, idleTimeout: 90 * time.Second, want: 95 * time.Second}, // from the ping
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, client.Config{IdleTimeout: c.idleTimeout}, func(t *testing.T, f *fixture) {
				f.start()
				h := f.next("0-0")
				if got := h.URL.Query().Get("heartbeat"); got != "true" {
					t.Errorf("heartbeat=%s, want true", got)
				}
				p := h.accept()
				if c.commandBytes > 0 {
					f.Send(t.Context(), client.Command{Payload: []byte(strings.Repeat("1", c.commandBytes))})
				}
				for range 30 {
					p.send(heartbeat)
					time.Sleep(5 * time.Second)
				}
				p.Ping(t.Context())
				left := c.want - 5*time.Second
				f.nextWithin(left, left+minBackoff).accept()
				f.wantHandled()
			})
		})
	}
}

func TestSlowMessageAndSlowHandlerAreNotSilence(t *testing.T) {
	bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
		f.start(func(protocol.Envelope) error {
			time.Sleep(time.Minute)
			return nil
		})
		p := f.next("0-0").accept()
		p.send(heartbeat)
		w, _ := p.Writer(t.Context(), websocket.MessageText)
		for range 50 {
			w.Write([]byte(strings.Repeat(" ", 4<<10)))
			time.Sleep(5 * time.Second)
		}
		w.Write([]byte(event("a", "7-1")))
		w.Close()
		p.send(heartbeat)
		f.wantHandled("event a")
	})
}

func TestUnavailableSessionIsRetriedEveryFewSeconds(t *testing.T) {
	bubble(t, client.Config{}, func(_ *testing.T, f *fixture) {
		f.start()
		h := f.next("0-0")
		for range 20 {
			h.reject(503, "1", "")
			h = f.nextWithin(time.Second, 5*time.Second)
		}
		h.accept()
	})
}
