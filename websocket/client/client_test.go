package client_test

import (
	"context"
	"errors"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func TestHandshakeNamesSessionAndBackend(t *testing.T) {
	cfg := client.Config{Upstream: "ws://backend/x", Header: http.Header{"Authorization": {"token"}}, After: protocol.Cursor{Epoch: 7, Seq: 3}}
	bubble(t, cfg, func(t *testing.T, f *fixture) {
		f.start()
		h := f.next("7-3")
		if h.URL.Path != "/websocket" || h.URL.Query().Get("session_id") != "s" ||
			h.Header.Get(protocol.HeaderUpstreamURL) != "ws://backend/x" || h.Header.Get("Authorization") != "token" {
			t.Errorf("%s %v", h.URL, h.Header)
		}
		h.accept()
	})
}

func TestResumesFromCursorAndDropsDuplicates(t *testing.T) {
	bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
		f.queue("c")
		f.start()
		p := f.next("0-0").accept()
		p.send(event("a", "7-9"), event("b", "7-10"), recorded("c", "7-12"))
		p.CloseNow()
		p = f.next("7-10").accept()
		p.send(event("a", "7-9"), event("b", "7-10"), event("d", "7-11"), recorded("c", "7-12"))
		f.wantHandled("event a", "event b", "command_recorded c", "event d")
	})
}

func TestCursorTakesTheEpochWhenReplayCompletes(t *testing.T) {
	bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
		f.start()
		p := f.next("0-0").accept()
		p.send(`{"type":"status","state":"replaying","epoch":"7"}`) // 7-0 would be a gap if the transcript is trimmed
		p.CloseNow()
		p = f.next("0-0").accept()
		p.send(replayComplete("7"))
		p.CloseNow()
		p = f.next("7-0").accept()
		p.send(event("a", "7-5"), replayComplete("7"))
		p.CloseNow()
		p = f.next("7-5").accept()
		p.send(replayComplete("8"), event("b", "8-1"))
		f.wantHandled("event a", "event b")
	})
}

func TestResendsUnrecordedCommandsInOrder(t *testing.T) {
	bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
		f.queue("a", "b", "a")
		f.start()
		p := f.next("0-0").accept()
		f.queue("c", "d")
		p.wantCommands("a", "b", "c", "d")
		p.send(recorded("a", "7-1"), failed("invalid_message", "c", "0-0"), failed("server_draining", "d", "0-0"))
		p.CloseNow()
		f.queue("e")
		f.next("0-0").accept().wantCommands("b", "d", "e")
		f.wantHandled("command_recorded a", "invalid_message c")
		if got := f.Pending(); !slices.Equal(got, []string{"b", "d", "e"}) {
			t.Errorf("pending: %q", got)
		}
	})
}

const replaying = `{"type":"status","state":"replaying","epoch":"7"}`

func TestResendsWhatAWaitingRoomHasDiscarded(t *testing.T) {
	for name, first := range map[string]string{"current node": heartbeat, "node without heartbeats": replaying} {
		t.Run(name, func(t *testing.T) {
			bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
				f.queue("a")
				f.start()
				p := f.next("0-0").accept()
				p.wantCommands("a")
				p.send(`{"type":"status","state":"queued"}`, `{"type":"status","state":"admitted"}`)
				f.queue("b")
				p.wantCommands() // b could reach the node before a
				p.send(first)
				p.wantCommands("a", "b")
				p.send(replaying, heartbeat, `{"type":"status","state":"connected"}`)
				p.wantCommands()
			})
		})
	}
}

func TestSendsEachCommandOnceWithoutAWaitingRoom(t *testing.T) {
	for _, first := range []string{heartbeat, replaying} {
		bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
			f.queue("a")
			f.start()
			p := f.next("0-0").accept()
			p.wantCommands("a")
			p.send(first, `{"type":"status","state":"of_a_later_release"}`)
			f.queue("b")
			p.wantCommands("b")
			p.send(heartbeat, `{"type":"status","state":"connected"}`)
			p.wantCommands()
		})
	}
}

func TestReportsMaybeExecutedOnce(t *testing.T) {
	bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
		f.start()
		p := f.next("0-0").accept()
		p.send(failed("maybe_executed", "a", "7-1"))
		p.CloseNow()
		f.next("0-0").accept().send(failed("maybe_executed", "a", "7-1"), failed("maybe_executed", "b", "7-2"))
		f.wantHandled("maybe_executed a", "maybe_executed b")
	})
}

func TestGapEndsRunUntilRewound(t *testing.T) {
	after := protocol.Cursor{Epoch: 7, Seq: 3}
	bubble(t, client.Config{After: after}, func(t *testing.T, f *fixture) {
		f.queue("a")
		f.start()
		f.next("7-3").reject(409, "", `{"error":"gone","reason":"replay_gap","epoch":"7","oldest":"7-50","newest":"7-90"}`)
		want := &client.GapError{After: after, Oldest: protocol.Cursor{Epoch: 7, Seq: 50}, Newest: protocol.Cursor{Epoch: 7, Seq: 90}}
		if err := <-f.result; !reflect.DeepEqual(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
		f.Rewind()
		f.start()
		f.next("0-0").accept().wantCommands("a")
	})
}

func TestHandlerErrorLeavesTheMessageUnprocessed(t *testing.T) {
	bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
		full := errors.New("disk full")
		f.start(func(e protocol.Envelope) error { return map[string]error{"b": full}[e.MessageID] })
		f.next("0-0").accept().send(event("a", "7-1"), event("b", "7-2"))
		if err := <-f.result; err != full {
			t.Fatalf("got %v", err)
		}
		f.start()
		f.next("7-1").accept().send(event("b", "7-2"))
		f.wantHandled("event a", "event b")
	})
}

func TestFinalCloseCodesEndRun(t *testing.T) {
	tests := map[string]struct {
		before []string
		code   websocket.StatusCode
		want   error
	}{
		"normal":      {code: 1000},
		"application": {code: 4001, want: &client.CloseError{Code: 4001, Reason: "bye"}},
		"too big":     {code: 1009, want: &client.CloseError{Code: 1009, Reason: "bye"}},
		"backend blocked": {
			before: []string{`{"type":"error","reason":"backend_blocked","error":"private address"}`},
			code:   1000, want: &client.CloseError{Code: 1000, Reason: "backend_blocked: private address"},
		},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
				f.start()
				p := f.next("0-0").accept()
				p.send(tt.before...)
				p.Close(tt.code, "bye")
				if err := <-f.result; !reflect.DeepEqual(err, tt.want) {
					t.Errorf("got %v, want %v", err, tt.want)
				}
			})
		})
	}
}

func TestCloseEndsTheSessionAndCancelLeavesIt(t *testing.T) {
	bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
		f.start()
		p := f.next("0-0").accept()
		p.wantCommands()
		if err := f.Run(t.Context(), nil); err == nil {
			t.Error("a second Run was accepted")
		}
		f.cancel()
		if code, err := p.closeCode(), <-f.result; code != 1001 || err != context.Canceled {
			t.Errorf("cancel: code %d, %v", code, err)
		}
		f.start()
		p = f.next("0-0").accept()
		p.wantCommands()
		f.Close()
		if code, err := p.closeCode(), <-f.result; code != 1000 || err != nil {
			t.Errorf("Close: code %d, %v", code, err)
		}
		if _, err := f.Send(t.Context(), client.Command{Payload: []byte(`1`)}); err != client.ErrClosed {
			t.Errorf("Send: %v", err)
		}
	})
}

func TestSendBlocksWhileTooManyAreUnrecorded(t *testing.T) {
	bubble(t, client.Config{MaxPending: 2}, func(t *testing.T, f *fixture) {
		f.queue("a", "b")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := f.Send(ctx, client.Command{Payload: []byte(`1`)}); err != context.DeadlineExceeded {
			t.Errorf("got %v", err)
		}
		f.start()
		p := f.next("0-0").accept()
		p.wantCommands("a", "b")
		p.send(recorded("a", "7-1"))
		f.queue("c")
		p.wantCommands("c")
	})
}

func TestSendRejectsBadCommands(t *testing.T) {
	c, err := client.New(client.Config{URL: "ws://node", SessionID: "s", MaxMessageBytes: 100})
	if err != nil {
		t.Fatal(err)
	}
	for want, cmd := range map[string]client.Command{
		"payload is required":       {},
		"one JSON value":            {Payload: []byte(`1,"type":"ack"`)},
		"in UTF-8":                  {Payload: []byte("\"\xff\"")},
		"at most 256 bytes":         {ID: strings.Repeat("x", 257), Payload: []byte(`1`)},
		"message_id must be valid":  {ID: "\xff", Payload: []byte(`1`)},
		"at most 100 bytes, got 14": {ID: "a", Payload: []byte(strings.Repeat("1", 100))},
	} {
		if _, err := c.Send(t.Context(), cmd); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if got := c.Pending(); len(got) > 0 {
		t.Errorf("queued %q", got)
	}
}

func TestNewRejectsBadConfig(t *testing.T) {
	for want, cfg := range map[string]client.Config{
		`got "localhost:8080"`:            {URL: "localhost:8080", SessionID: "s"},
		`got "ftp://node"`:                {URL: "ftp://node", SessionID: "s"},
		"session ID must have 1 to 256":   {URL: "ws://node"},
		`the header "A b"`:                {URL: "ws://node", SessionID: "s", Header: http.Header{"A b": {"c"}}},
		"MaxPending must not be negative": {URL: "ws://node", SessionID: "s", MaxPending: -1},
	} {
		if _, err := client.New(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestCancellationIsSentOnEachConnectionThatShowsTheJob(t *testing.T) {
	const shown = `{"type":"job","job_id":"j","idempotent_key":"answer"}`
	bubble(t, client.Config{Live: true}, func(t *testing.T, f *fixture) {
		f.Cancel("j")
		f.start()
		for range 2 {
			h := f.next("0-0")
			if h.URL.Query().Get("live") != "true" {
				t.Errorf("the handshake is %s", h.URL)
			}
			p := h.accept()
			p.wantCommands()
			p.send(shown, `{"type":"job","job_id":"j","attempt":1,"response_status":200,"offset":0,"text":"a"}`)
			p.wantCommands("j")
			p.CloseNow()
		}
		p := f.next("0-0").accept()
		p.send(event("job:j", "7-1"), shown)
		p.wantCommands()
		f.wantHandled("job", "job", "job", "job", "event job:j", "job")
	})
}
