package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestStatusShowsTheBindingLimit(t *testing.T) {
	requests := client.Quota{Name: "requests", Source: "x-ratelimit-limit-requests", Limit: 50}
	quota := client.Bottleneck{Limit: "quota", RPS: 50.0 / 60, Quota: requests}
	target := func(host string, backlog int, b client.Bottleneck, drainMS int64) client.Target {
		return client.Target{
			Host: host, State: "running", Backlog: backlog, Bottleneck: b, DrainMS: drainMS,
			RPS: client.Limit{Effective: 1000, Source: "configured"}, MaxConcurrent: client.Limit{Effective: 8, Source: "configured"},
		}
	}
	s := nodeStatus{
		Health: client.Health{
			Status: "ok", Admission: client.Admission{MemoryMB: 40, MemoryLimitMB: 512, DBBytes: 3 << 20},
			WebSocket: client.WebSockets{Clients: 12, Held: 3, Reconnects: 40, Gaps: 1, CutAnswers: 2},
		},
		Stats: client.Stats{StartedAt: 1000, Time: 91_000, Backlog: 162, Accepted: 200},
		Targets: []client.Target{
			target("idle.test", 0, client.Bottleneck{}, 0),
			target("slow.test", 9, client.Bottleneck{Limit: "max_concurrent"}, 2000),
			target("llm.test", 153, quota, 183_600),
		},
		Routes: []client.Route{{Name: "llm", URL: "https://llm.test", Keys: []client.RouteKey{
			{Model: "/\x1b[2J", Calls: 1},
			{
				Key: "0123abcd", Model: "large", Waiting: 153, Calls: 46, Throttled: 2, InputTokens: 100, CacheReadTokens: 800, OutputTokens: 20,
				Quotas: []client.Quota{{Name: "tokens", Limit: 9000, Remaining: 8000}, requests}, Bottleneck: quota, DrainMS: 183_600,
			},
		}}},
	}
	const want = `node      ok, up 1m30s
console   http://node/console/
jobs      162 unfinished, 0 in flight, 0 delayed, 200 accepted since the start
failures  0 failed jobs, 0 attempts with an error status or no response
webhooks  0 pending
sessions  12 connected, 3 held; 40 reconnects, 1 gap, 2 cut answers since the start
memory    40 of 512 MB
store     3 MB
route     http://node/via/llm to https://llm.test

HOST       STATE    BACKLOG  IN FLIGHT  RATE    LIMITED BY                                   DRAIN
llm.test   running  153      0 of 8     50/min  requests quota (x-ratelimit-limit-requests)  3m4s
slow.test  running  9        0 of 8     ?       max_concurrent (configured)                  at least 2s

ROUTE  KEY       MODEL     WAITING  IN FLIGHT  CALLS  FAILED  429S  TOKENS  QUOTA LEFT        DRAIN
llm    0123abcd  large     153      0          46     0       2     920     0 of 50 requests  3m4s
llm    -         /\x1b[2J  0        0          1      0       0     0       -                 -
`
	if got := s.format("http://node"); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
	for range statusRows {
		s.Targets = append(s.Targets, target("more.test", 1, client.Bottleneck{}, 0))
		s.Routes[0].Keys = append(s.Routes[0].Keys, client.RouteKey{})
	}
	if got := s.format("http://node"); strings.Count(got, "\nand 2 more; see aquifer ") != 2 {
		t.Errorf("the tables do not count the rows that they omit:\n%s", got)
	}
}

func TestPoolWithoutRateLimitShowsNoRate(t *testing.T) {
	if rate, source := formatLimit(client.Target{RPS: client.Limit{Effective: 1e9, Source: "configured"}}); rate != "-" || source != "-" {
		t.Errorf("got %q, limited by %q", rate, source)
	}
}

func TestStatusIsNotOKWhileTheNodeIsNotReady(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case "/health":
			io.WriteString(w, `{"status":"ok"}`)
		case "/ready":
			http.Error(w, `{"error":"the disk is full"}`, http.StatusServiceUnavailable)
		default:
			http.Error(w, `{"error":"a user token"}`, http.StatusForbidden)
		}
	}))
	defer server.Close()
	node, err := client.New(server.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	node.Token = "a user token"
	s, err := new(statusCommand).read(t.Context(), node, io.Discard)
	if got := s.format(server.URL); err != nil || !strings.HasPrefix(got, "node      not ready (the disk is full)\n") {
		t.Errorf("got %q, error %v", got, err)
	}
}

func TestStatusCountsResumedAndLostAnswers(t *testing.T) {
	s := nodeStatus{Traffic: client.TrafficReport{Routes: []client.RouteTraffic{{Name: "chat", ResumedAnswers: 7, LostAnswers: 1}, {Name: "shop"}}}}
	if got := s.format("http://node"); !strings.Contains(got, "answers   chat: 7 resumed, 1 lost since the start\nmemory") {
		t.Errorf("got\n%s", got)
	}
}
