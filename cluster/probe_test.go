package cluster_test

import (
	"net/http"
	"testing"
	"time"
)

// The address of a dead member may lead to a proxy that still accepts connections.
var proxies = map[string]http.HandlerFunc{
	"resets":      func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	"returns 502": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) },
	"returns 503": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
}

// A static view keeps listing the member. Only the first request fails, which the member may have accepted.
func TestListedMemberBehindAProxyIsSkippedUntilItReturns(t *testing.T) {
	for name, proxy := range proxies {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, w *testCluster) {
				tenant, dead := w.tenantRanked("node-1", "node-2"), w.nodes["node-1"]
				ctx, cancel := contextOf(t)
				defer cancel()
				go func() { _ = w.nodes["node-0"].forwarder.Run(ctx) }()
				setFront := func(h http.Handler) {
					dead.mu.Lock()
					defer dead.mu.Unlock()
					dead.front = h
				}
				setFront(proxy)
				w.post("node-0", tenant, "first")
				w.took("first")
				for _, wait := range []time.Duration{time.Millisecond, 2 * time.Minute} {
					time.Sleep(wait)
					w.post("node-0", tenant, wait.String())
					w.took(wait.String(), "node-2")
				}
				setFront(nil)
				time.Sleep(2 * time.Second)
				w.post("node-0", tenant, "back")
				w.took("back", "node-1")
			})
		})
	}
}

func TestDeadMemberBehindAProxyIsSkipped(t *testing.T) {
	for name, proxy := range proxies {
		for when, wait := range map[string]time.Duration{"at once": 0, "after the probe": 2 * time.Second} {
			t.Run(name+"/"+when, func(t *testing.T) {
				withCluster(t, 3, func(t *testing.T, w *testCluster) {
					tenant, dead := w.tenantRanked("node-1", "node-2"), w.nodes["node-1"]
					w.post("node-0", tenant, "before")
					ctx, cancel := contextOf(t)
					defer cancel()
					go func() { _ = w.nodes["node-0"].forwarder.Run(ctx) }()
					dead.mu.Lock()
					dead.front = proxy
					dead.mu.Unlock()
					w.fleet.Kill("node-1")

					time.Sleep(wait)
					start := time.Now()
					if got := w.post("node-0", tenant, "job"); got.StatusCode != http.StatusCreated {
						t.Errorf("got %d %s", got.StatusCode, got.body)
					}
					w.took("job", "node-2")
					if took := time.Since(start); wait > 0 && took > 0 {
						t.Errorf("the request waited %v for a member that is known to be dead", took)
					}
				})
			})
		}
	}
}

// A slow member may have accepted the key that a client now repeats.
func TestSlowMemberKeepsItsTenantsAfterDroppingOutOfTheView(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, w *testCluster) {
		tenant := w.tenantRanked("node-1", "node-2")
		w.post("node-0", tenant, "before")
		ctx, cancel := contextOf(t)
		defer cancel()
		go func() { _ = w.nodes["node-0"].forwarder.Run(ctx) }()
		w.nodes["node-1"].hold(1500 * time.Millisecond)
		w.fleet.Kill("node-1")

		w.post("node-0", tenant, "job")
		w.took("job", "node-1")
	})
}

// Connections that were open during a partition are reset when it heals.
func TestOneResetDoesNotProveAMemberDead(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, w *testCluster) {
		tenant, alive := w.tenantRanked("node-1", "node-2"), w.nodes["node-1"]
		w.post("node-0", w.tenantRanked("node-0"), "before")
		alive.mu.Lock()
		alive.front = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			alive.mu.Lock()
			defer alive.mu.Unlock()
			alive.front = nil
			panic(http.ErrAbortHandler)
		})
		alive.mu.Unlock()
		w.fleet.Kill("node-1")

		w.post("node-0", tenant, "job")
		w.took("job", "node-1")
	})
}
