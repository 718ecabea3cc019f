package client_test

import (
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

const minBackoff = 250 * time.Millisecond

func TestBackoffDoublesWithJitterUpToTheLimit(t *testing.T) {
	delays := map[time.Duration]bool{}
	bubble(t, client.Config{OnRetry: func(_ error, d time.Duration) { delays[d] = true }}, func(t *testing.T, f *fixture) {
		f.start()
		h := f.next("0-0")
		for limit, i := minBackoff, 0; i < 100; limit, i = min(2*limit, 30*time.Second), i+1 {
			h.reject(502, "", "<html>")
			h = f.nextWithin(limit/2, limit)
		}
		h.accept()
	})
	if len(delays) < 90 {
		t.Errorf("only %d different delays in 100", len(delays))
	}
}

func TestOnlyAUsefulConnectionResetsTheBackoff(t *testing.T) {
	bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
		f.start()
		p := f.next("0-0").accept()
		for _, limit := range []time.Duration{minBackoff, 2 * minBackoff, 4 * minBackoff} {
			p.send(replayComplete("7"))
			p.Close(1013, `{"reason":"store_unavailable"}`)
			p = f.nextWithin(limit/2, limit).accept()
		}
		p.send(event("a", "7-1"))
		p.CloseNow()
		p = f.nextWithin(minBackoff/2, minBackoff).accept()
		time.Sleep(20 * time.Second)
		p.CloseNow()
		f.nextWithin(minBackoff/2, minBackoff).accept()
	})
}

func TestWaitsAsLongAsTheNodeAsks(t *testing.T) {
	const wait = 90 * time.Second // beyond MaxBackoff
	for name, refuse := range map[string]func(*handshake){
		"seconds":      func(h *handshake) { h.reject(429, "90", "") },
		"date":         func(h *handshake) { h.reject(503, time.Now().Add(wait).UTC().Format(http.TimeFormat), "") },
		"milliseconds": func(h *handshake) { h.reject(503, "1", `{"retry_after_ms":90000}`) },
		"draining": func(h *handshake) {
			p := h.accept()
			p.send(`{"type":"status","state":"server_draining","retry_after_ms":90000}`)
			p.Close(1012, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
				f.start()
				refuse(f.next("0-0"))
				f.nextWithin(wait+minBackoff/2, wait+minBackoff).accept()
			})
		})
	}
}

func TestPermanentRejectionEndsRun(t *testing.T) {
	for _, status := range []int{200, 400, 403, 404, 409} {
		bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
			f.start()
			f.next("0-0").reject(status, "", `{"error":"no"}`)
			if err, want := <-f.result, (&client.HandshakeError{Status: status, Detail: "no"}); !reflect.DeepEqual(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
	}
}

func TestServerWithoutTheSubprotocolEndsRun(t *testing.T) {
	bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
		f.start()
		h := f.next("0-0")
		conn, err := websocket.Accept(h.w, h.Request, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.CloseNow()
		if err := <-f.result; err == nil || !strings.Contains(err.Error(), "not an Aquifer node") {
			t.Errorf("got %v", err)
		}
	})
}

func TestStalledHandshakeIsRetried(t *testing.T) {
	bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
		f.start()
		f.next("0-0")
		f.nextWithin(15*time.Second, 15*time.Second+minBackoff).accept()
	})
}

func TestPingsKeepAConnectionAndSilenceEndsIt(t *testing.T) {
	bubble(t, client.Config{}, func(t *testing.T, f *fixture) {
		f.start()
		p := f.next("0-0").accept()
		for range 10 {
			time.Sleep(20 * time.Second)
			if err := p.Ping(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		f.nextWithin(time.Minute, time.Minute+minBackoff).accept()
	})
}

func TestInboxOpensWithAPartOfItsHistoryAndResumesFromThere(t *testing.T) {
	for query, cfg := range map[string]client.Config{
		"backend=none&heartbeat=true&last=5&session_id=s":   {Inbox: true, Last: 5},
		"backend=none&from=7-2&heartbeat=true&session_id=s": {Inbox: true, From: protocol.Cursor{Epoch: 7, Seq: 2}},
	} {
		bubble(t, cfg, func(t *testing.T, f *fixture) {
			f.start()
			h := f.next("")
			if h.URL.RawQuery != query {
				t.Errorf("the query is %s, want %s", h.URL.RawQuery, query)
			}
			p := h.accept()
			p.send(`{"type":"status","state":"replaying","epoch":"7","stream_id":"7-2"}`)
			p.CloseNow()
			if h = f.next("7-2"); h.URL.Query().Has("last") || h.URL.Query().Has("from") {
				t.Errorf("the reconnect has the query %s", h.URL.RawQuery)
			}
			h.accept()
		})
	}
}
