package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// The bare proxy stands in for the node, so every ratio compares like with like.
func TestWSMeasuresEveryProxy(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	node := script(t, "#!/bin/sh\nexec "+self+` ws-proxy --listen "$AQUIFER_LISTEN"`+"\n")
	listen, err := port.Take()
	if err != nil {
		t.Fatal(err)
	}
	code, out, errs := bench(t, "ws", "--node="+node, "--env=AQUIFER_LISTEN="+listen, "--env=AQUIFER_DEBUG_ADDR="+listen,
		"--idle=50", "--idle-for=10ms", "--c=4", "--duration=50ms", "--rounds=1", "--json")
	if code != 0 {
		t.Fatalf("exit code %d\n%s%s", code, out, errs)
	}
	var rep wsReport
	if err := json.Unmarshal([]byte(out), &rep); err != nil || len(rep.Results) != 4 {
		t.Fatalf("%v: %s", err, out)
	}
	for _, r := range rep.Results {
		if len(r.Idle) != 2 || r.Idle[0].Sessions != 5 || r.Idle[1].Sessions != 50 || r.Idle[1].Live <= 0 || r.Rate.Median <= 0 || r.Ratio.Median <= 0 {
			t.Errorf("%s has no figures: %+v", r.Proxy, r)
		}
	}
	var text strings.Builder
	if err := rep.write(&text); err != nil || !strings.Contains(text.String(), ">= 0.15") {
		t.Errorf("%v:\n%s", err, &text)
	}
}

func TestWSLoadRejectsWrongResponses(t *testing.T) {
	const ack, event = `{"type":"ack","message_id":"1"}`, `{"type":"event","message_id":"e1","caused_by":"1"}`
	tests := map[string]struct {
		responses []string
		want      string
	}{
		"lost ack":     {[]string{event}, "lost, repeated or reordered"},
		"repeated ack": {[]string{ack, ack}, "lost, repeated or reordered"},
		"error":        {[]string{`{"type":"error","reason":"full"}`}, `"reason":"full"`},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{wsSubprotocol}})
				if err != nil {
					return
				}
				defer conn.CloseNow()
				for _, _, err := conn.Read(t.Context()); err == nil; _, _, err = conn.Read(t.Context()) {
					for _, response := range tt.responses {
						conn.Write(t.Context(), websocket.MessageText, []byte(response))
					}
				}
			}))
			defer proxy.Close()
			load := wsLoad{protocol: nodeProtocol{proxy: proxy.Listener.Addr().String()}}
			defer load.close()
			if err := load.grow(t.Context(), 1); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
}

func TestWSChecksFlagMissedTargets(t *testing.T) {
	result := func(proxy string, few, many, ratio float64) wsResult {
		return wsResult{Proxy: proxy, Idle: []wsIdle{{Sessions: 500, RSS: few}, {Sessions: 5000, RSS: many}}, Ratio: spread{Median: ratio}}
	}
	var got []string
	for _, c := range wsChecks([]wsResult{result(wsBare, 40, 40, 1), result(wsPebble, 60, 47, 0.3), result(wsValkey, 40, 49, 0.3)}) {
		got = append(got, c.verdict())
	}
	if want := "ok ok MISS MISS MISS ok"; strings.Join(got, " ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
