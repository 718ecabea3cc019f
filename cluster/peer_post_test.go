package cluster_test

import (
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
)

func TestPatientPostWaitsWhileItsMemberRespondsToProbes(t *testing.T) {
	for name, c := range map[string]struct {
		kind         liveness.Kind
		hangs, fails bool
	}{
		"patient":            {kind: liveness.Patient},
		"patient, but hung":  {kind: liveness.Patient, hangs: true, fails: true},
		"ordinary, and slow": {kind: liveness.Once, fails: true},
	} {
		withCluster(t, 2, func(t *testing.T, w *testCluster) {
			ctx, cancel := contextOf(t)
			var running sync.WaitGroup
			defer running.Wait()
			defer cancel()
			sender, member := w.nodes["node-0"].forwarder, w.nodes["node-1"]
			running.Go(func() { sender.Run(ctx) })
			member.front = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/ready" && !c.hangs {
					return
				}
				select {
				case <-time.After(time.Minute):
				case <-ctx.Done():
				}
			})
			var err error
			took := elapsed(func() { _, err = sender.Post(liveness.WithKind(ctx, c.kind), "node-1", "/slow", nil) })
			if failed := err != nil; failed != c.fails || failed && took > 15*time.Second {
				t.Errorf("%s: %v after %v", name, err, took)
			}
		})
	}
}
