//go:build crashpoints || lint

package main

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// TestKillStopInTheMiddle repeatedly stops the node with SIGTERM while a request and a webhook hang, so that the shutdown times out.
// No job is lost, and these shutdowns never count as crashes.
func TestKillStopInTheMiddle(t *testing.T) {
	for _, m := range modes() {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel() // mostly waits for shutdown timeouts
			stopInTheMiddle(t, m)
		})
	}
}

func stopInTheMiddle(t *testing.T, m mode) {
	const stops = maxCrashes + 1
	w := newWorld(t)
	l := newRestartableNode(t, t.TempDir(), oneByOne, m.setting, "AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=1")
	c := l.client()
	var hanging atomic.Bool
	hanging.Store(true)
	came := make(chan string, 16)
	w.setHook(func(r *http.Request, delivery bool) {
		if r.URL.Path == "/hang" && hanging.Load() {
			came <- r.URL.Path
			<-r.Context().Done()
		}
	})
	orders := []*testJob{
		newTestJob(w, "u", "delivered late", "/fast", "/hang"),
		newTestJob(w, "u", "cut", "/hang", "/fast"),
		newTestJob(w, "u", "behind", "/fast", "/fast"),
	}
	for i := range stops {
		l.begin()
		if i == 0 {
			submitAll(t, c, orders)
		}
		for range 2 { // the delivery and a call
			select {
			case <-came:
			case <-time.After(patience):
				t.Fatalf("nothing hangs:\n%s", l.log())
			}
		}
		l.stop()
		if stopped := l.line(`"left_on_disk":`); !strings.Contains(stopped, `"left_on_disk":3`) {
			t.Errorf("left two jobs and a delivery: %s", stopped)
		}
	}
	hanging.Store(false)
	l.begin()
	for _, h := range finish(t, l, w, c, orders, stops) {
		if h.job.Status != job.Completed {
			t.Errorf("%s is %s (%s)", h.IdempotentKey, h.job.Status, h.job.Reason)
		}
		if h.IdempotentKey == "cut" {
			want := strings.Repeat("crashed_worker ", stops) + "200"
			if got := storyOf(h); got.attempts != want {
				t.Errorf("attempts that were cut: %s, want %s", fmt.Sprint(got), want)
			}
		}
	}
}
