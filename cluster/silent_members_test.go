package cluster_test

import (
	"context"
	"io"
	"net/http"
	"sync"
	"syscall"
	"testing"
	"time"
)

// noRouteFor fails dials at once: for d as if the host were powered off, and then as if it had closed its listener.
func noRouteFor(d time.Duration) func(context.Context) error {
	end := time.Now().Add(d)
	return func(context.Context) error {
		if time.Now().Before(end) {
			return syscall.EHOSTUNREACH
		}
		return errRefused
	}
}

func TestSilentRelayEndsOnlyIfItsMemberHangs(t *testing.T) {
	for name, c := range map[string]struct {
		fault   func(*host)
		aborted bool
	}{
		"healthy":         {func(*host) {}, false},
		"brief pause":     {func(h *host) { h.hold(8 * time.Second) }, false},
		"closed listener": {func(h *host) { h.setDial(refuse) }, false},
		"hung":            {func(h *host) { h.hold(time.Hour) }, true},
		"no route":        {func(h *host) { h.setDial(noRouteFor(time.Hour)) }, true},
		"brief link loss": {func(h *host) { h.setDial(noRouteFor(8 * time.Second)) }, false},
	} {
		withCluster(t, 2, func(t *testing.T, w *testCluster) {
			ctx, cancel := contextOf(t)
			var running sync.WaitGroup
			defer running.Wait()
			defer cancel()
			running.Go(func() { w.nodes["node-0"].forwarder.Run(ctx) })
			w.nodes["node-1"].answerWith(func(rw http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/ready" {
					return
				}
				http.NewResponseController(rw).Flush()
				select {
				case <-time.After(time.Minute):
				case <-r.Context().Done():
				}
			})
			resp := w.open(ctx, "http://node-0/jobs/x/stream", w.tenantRanked("node-1"))
			defer resp.Body.Close()
			c.fault(w.nodes["node-1"])
			var err error
			took := elapsed(func() { _, err = io.ReadAll(resp.Body) })
			if aborted := err != nil; aborted != c.aborted || aborted && took > 12*time.Second {
				t.Errorf("%s: %v after %v", name, err, took)
			}
		})
	}
}

func TestSilentMemberIsSkippedUntilItResponds(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, w *testCluster) {
		ctx, cancel := contextOf(t)
		defer cancel()
		go func() { _ = w.nodes["node-0"].forwarder.Run(ctx) }()
		tenant := w.tenantRanked("node-1", "node-2")
		w.nodes["node-1"].hold(time.Minute)
		time.Sleep(3 * time.Second)
		if took := elapsed(func() { w.post("node-0", tenant, "during") }); took > time.Second {
			t.Errorf("the request took %v", took)
		}
		time.Sleep(time.Minute)
		w.post("node-0", tenant, "after")
		w.took("during", "node-2")
		w.took("after", "node-1")
	})
}
