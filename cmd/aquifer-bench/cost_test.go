package main

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// countingBuilds returns two servers that respond with body, and the number of requests that each has got.
func countingBuilds(t *testing.T, body string) (b builds, counts *[2]atomic.Int64) {
	t.Helper()
	counts = new([2]atomic.Int64)
	for i := range b {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			counts[i].Add(1)
			io.WriteString(w, body)
		}))
		t.Cleanup(server.Close)
		b[i] = &dispatcher{Supervisor: &harness.Supervisor{Addr: server.Listener.Addr().String()}}
	}
	return b, counts
}

func TestBothBuildsGetHalfOfTheJobs(t *testing.T) {
	b, counts := countingBuilds(t, "{}")
	clk, err := newClock()
	if err != nil {
		t.Fatal(err)
	}
	l := load{
		template: requestTemplate{host: b[0].Addr, targets: []string{"target"}, tenants: 1}, otherHosts: []string{b[1].Addr},
		ledger: newLedger(20), clk: clk, arrivals: newClosedLoop(clk, nil, 0, 20), conns: 3,
	}
	if err := l.run(t.Context()); err != nil || counts[0].Load() != 10 || counts[1].Load() != 10 {
		t.Errorf("%d and %d jobs, %v", counts[0].Load(), counts[1].Load(), err)
	}
}

func TestBothBuildsGetHalfOfTheCalls(t *testing.T) {
	b, counts := countingBuilds(t, "{}")
	var n int
	err := b.callInTurn(t.Context(), "{}", []byte("{}"), func() (int, bool) {
		n++
		return n, n <= 20
	})
	if err != nil || counts[0].Load() != 10 || counts[1].Load() != 10 {
		t.Errorf("%d and %d calls, %v", counts[0].Load(), counts[1].Load(), err)
	}
}

func TestConversationsDifferInTheirFirstQuestion(t *testing.T) {
	request := newChatRequest("host", routePath, conversationBody(100_000, false))
	putDigits(request.conversation, int64(conversationOf(2042)))
	_, body, _ := strings.Cut(string(request.bytes), "\r\n\r\n")
	if len(body) != 100_000 || !json.Valid([]byte(body)) || !strings.Contains(body, "Solve task 0000000242.") {
		t.Errorf("got %d bytes: %.6000s", len(body), body)
	}
}

func TestCostFailsIfOneBuildDoesNotStart(t *testing.T) {
	broken := script(t, "#!/bin/sh\necho no such setting\nexit 3\n")
	code, _, errs := bench(t, "cost", "--old="+broken, "--node="+standIn(t))
	if code != 1 || !strings.Contains(errs, "no such setting") {
		t.Errorf("exit code %d\n%s", code, errs)
	}
}

func TestCostFailsIfABuildUsedNoMeasurableTime(t *testing.T) {
	c := costCmd{Dir: t.TempDir(), Requests: 1, Rounds: 1}
	_, err := c.series(t.Context(), "jobs", func(context.Context, rig) (costSample, error) { return costSample{10_000, 0}, nil }, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "--requests 1 is too few") {
		t.Errorf("got %v", err)
	}
}
