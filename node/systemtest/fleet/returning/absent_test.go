package returning_test

import (
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// wantSkipped checks which nodes a filter at n does not cover.
func (w *world) wantSkipped(n *nodetest.Node, status job.Status, want ...string) {
	w.t.Helper()
	var got []string
	for _, err := range n.Client().List(w.t.Context(), client.Query{Status: status, Scope: client.ScopeCluster}) {
		if skipped, ok := errors.AsType[*client.SkippedNodesError](err); ok {
			got = slices.Sorted(maps.Keys(skipped.Nodes))
		} else if err != nil {
			w.t.Fatal(err)
		}
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("the %s jobs at %s lack the nodes %v, want %v", status, n.Name, got, want)
	}
}

func (w *world) wantResponse(n *nodetest.Node, request string, status int, text string) {
	w.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, _ := http.NewRequest(method, n.URL()+path, nil)
	resp, err := w.Transport("operator.test").RoundTrip(req)
	if err != nil {
		w.t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, _ := io.ReadAll(resp.Body); resp.StatusCode != status || !strings.Contains(string(body), text) {
		w.t.Errorf("%s at %s got %d %s, want %d with %s", request, n.Name, resp.StatusCode, body, status, text)
	}
}

func (w *world) wantSharers(n *nodetest.Node, want float64) {
	w.t.Helper()
	time.Sleep(2 * time.Second)
	if got := n.Gauge("aquifer_cluster_sharers"); got != want {
		w.t.Errorf("%s divides its limits by %v, want %v", n.Name, got, want)
	}
}

func TestAbsentMemberIsNamedByRestartedAndNewNodes(t *testing.T) {
	runWithoutCopies(t, "gossip", func(_ *testing.T, w *world) {
		w.a.Kill(nodetest.ProcessDeath) // its last count is 0, which proves nothing
		time.Sleep(time.Minute)
		w.wantSkipped(w.b, job.Queued, "a")
		w.b.Stop()
		c := w.member("c")
		w.start(w.b, c)
		for _, n := range []*nodetest.Node{w.b, c} {
			w.wantResponse(n, "POST /jobs/cancel?all=true", 200, `"away":true`)
			w.wantResponse(n, "GET /results?user_id=u&idempotent_key=k", 404, `"absent_nodes":["a"]`)
			w.wantResponse(n, "GET /fleet/health", 200, "aquifer cluster forget a")
		}
		w.post(c, "/cluster/forget/a")
		w.wantSkipped(w.b, job.Queued)
	})
}

func TestAbsentMemberIsForgottenUntilItReturns(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		runWithoutCopies(t, provider, func(_ *testing.T, w *world) {
			id := w.submit(w.a, "k", "", time.Hour)
			w.wantResponse(w.b, "POST /cluster/forget/a", 409, "is running")
			w.wantResponse(w.b, "POST /cluster/forget/b", 409, "is running")
			w.wantResponse(w.b, "POST /cluster/forget/z", 404, `got \"z\"`)
			time.Sleep(10 * time.Second) // until the nodes have counted each other
			for range 2 {
				w.wantSharers(w.b, 2)
				w.a.Kill(nodetest.ProcessDeath)
				time.Sleep(time.Minute)
				w.wantSkipped(w.b, job.Queued, "a")
				w.wantResponse(w.b, "GET /jobs/"+id, 502, "")
				w.wantSharers(w.b, 2)

				w.wantResponse(w.b, "POST /cluster/forget/a", 200, `"jobs":1`)
				w.wantSkipped(w.b, job.Queued)
				w.wantResponse(w.b, "GET /jobs/"+id, 404, "")
				w.wantSharers(w.b, 1)
				w.start(w.a)
				w.wantResponse(w.b, "GET /jobs/"+id, 200, "queued")
			}
			w.cancel(w.b, id)
			time.Sleep(time.Second)
		})
	}
}

func TestAbsentMemberIsClearedByItsHeir(t *testing.T) {
	run(t, "gossip", func(_ *testing.T, w *world) {
		id := w.submit(w.a, "k", "", 40*time.Second)
		w.start(w.clone())
		w.result(w.b, id)
		w.wantSkipped(w.b, job.Completed)
		w.wantSharers(w.b, 2)
	})
}

func TestAbsentMemberIsNotClearedByItsClone(t *testing.T) {
	run(t, "gossip", func(_ *testing.T, w *world) {
		w.submit(w.a, "k", "", time.Hour)
		c := w.clone()
		w.start(w.a, c)
		w.a.Kill(nodetest.ProcessDeath)
		w.post(c, "/cluster/held/drop")
		time.Sleep(time.Minute)
		w.wantSkipped(w.b, job.Queued, "a")
	})
}

func TestAbsentMemberIsNotClearedByAStopThatHasOnlyBegun(t *testing.T) {
	run(t, "gossip", func(_ *testing.T, w *world) {
		w.submit(w.a, "k", "", 0)
		w.a.Leave()
		time.Sleep(5 * time.Second)
		w.a.Kill(nodetest.ProcessDeath)
		time.Sleep(time.Minute)
		w.wantSkipped(w.b, job.Queued, "a")
	})
}

func TestAbsentMemberThatHasStoppedCountsOnlyForItsUncopiedResults(t *testing.T) {
	for _, handsOff := range []bool{true, false} {
		run(t, "gossip", func(_ *testing.T, w *world) {
			for _, n := range []*nodetest.Node{w.a, w.b} {
				n.Stop()
				n.Configure(func(c *node.Config) {
					if c.CompletedTTLSeconds = 60; !handsOff {
						c.Cluster.PeerSecret = nil
					}
				})
			}
			w.start(w.a, w.b)
			id := w.submit(w.a, "k", "", 0)
			w.result(w.a, id)
			w.a.Stop()
			time.Sleep(2 * time.Second)
			if w.wantSkipped(w.b, job.Queued); handsOff {
				w.wantSkipped(w.b, job.Completed)
			} else {
				w.wantSkipped(w.b, job.Completed, "a")
				w.wantResponse(w.b, "GET /jobs/"+id, 502, "")
			}
			time.Sleep(time.Minute)
			w.wantSkipped(w.b, job.Completed)
			w.wantResponse(w.b, "GET /jobs/"+id, 404, "")
		})
	}
}

func TestCrashedMemberFailsAPauseUnlessItWasIdleAndIsReplaced(t *testing.T) {
	for jobs, want := range []string{`"stopped_nodes":["a"]`, `"missing_nodes":["a"]`} {
		runWithoutCopies(t, "gossip", func(_ *testing.T, w *world) {
			const pause = "POST /targets/other.test/pause?scope=region"
			for range jobs {
				w.submit(w.a, "k", "", time.Hour)
			}
			time.Sleep(2 * time.Second)
			w.a.Kill(nodetest.ProcessDeath)
			time.Sleep(time.Minute)
			w.wantResponse(w.b, pause, 200, `"missing_nodes":["a"]`)
			w.start(w.member("c"))
			w.wantResponse(w.b, pause, 200, want)
		})
	}
}

// It would run new jobs without the pause if it returned while the other member is down.
func TestMemberThatHasJustShutDownFailsAPauseForAWhile(t *testing.T) {
	for _, replaced := range []bool{false, true} {
		run(t, "gossip", func(t *testing.T, w *world) {
			time.Sleep(10 * time.Second)
			if replaced {
				w.start(w.member("c"))
			}
			w.a.Stop()
			time.Sleep(5 * time.Second)
			if !replaced {
				w.wantResponse(w.b, "POST /targets/other.test/pause?scope=region", 200, `"missing_nodes":["a"]`)
				time.Sleep(30 * time.Second)
			}
			got, err := w.b.Client().SetPausedIn(t.Context(), client.ScopeRegion, "other.test", "", true)
			if err != nil || got.MissingNodes != nil {
				t.Errorf("replaced %v: got %+v and %v", replaced, got, err)
			}
		})
	}
}
