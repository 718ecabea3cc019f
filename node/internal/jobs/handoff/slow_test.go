package handoff_test

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store/storetest"
)

// slow returns a link that delays each request.
func slow(by time.Duration) link {
	return func(deliver func() *http.Response) (*http.Response, error) {
		time.Sleep(by)
		return deliver(), nil
	}
}

// A slow peer does not delay the handoff to other peers.
func TestSlowPeerDoesNotDelayOthers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, "a", "b", "c")
		w.owners = byUser
		a := w.nodes["a"]
		for range 10 {
			a.add("b", 12)
			a.add("c", 12)
		}
		w.links["b"] = slow(3 * time.Second)
		r := a.drain(20 * time.Second)
		w.want(len(w.nodes["c"].unfinished()), 120)
		w.want(r.Handed, 120+len(w.nodes["b"].unfinished()))
		if n := len(w.nodes["b"].unfinished()); n < 20 { // batches of 4, one at a time
			t.Errorf("the slow one has got %d jobs", n)
		}
		w.want(a.drain(5*time.Minute).Left, 0)
		w.want(len(w.nodes["b"].unfinished()), 120)
		w.nodes["b"].queued()
		w.nodes["c"].queued()
	})
}

// While one peer does not respond about its in-doubt jobs, the other peers still get theirs.
func TestSilentPeerDoesNotDelayOthers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, "a", "b", "c")
		w.owners = byUser
		a := w.nodes["a"]
		a.add("b", 4)
		w.links["b"] = lost
		w.want(a.drain(time.Second), handoff.Report{Doubt: 4})
		w.links["b"] = func(func() *http.Response) (*http.Response, error) {
			time.Sleep(10 * time.Second)
			return nil, errCut
		}
		a.add("c", 8)
		w.want(a.drain(5*time.Second), handoff.Report{Handed: 8, Doubt: 4})
		w.want(len(w.nodes["c"].unfinished()), 8)
	})
}

// Jobs that a peer rejects go to the next owner, and later jobs go there directly. Once all peers have rejected, each is tried
// again.
func TestRejectedJobsGoToTheNextOwner(t *testing.T) {
	for name, l := range map[string]link{
		"busy": status(http.StatusServiceUnavailable), "not dialed": undialed, "does not believe": status(http.StatusUnauthorized),
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newWorld(t, "a", "b", "c")
				w.owners = func(*job.Job) []string { return []string{"b", "c"} }
				w.links["b"] = l
				a := w.nodes["a"]
				a.add("u", 40)
				w.want(a.drain(time.Minute), handoff.Report{Handed: 40})
				w.want(len(w.nodes["c"].unfinished()), 40)
				if n := w.sent["b"]; n > 2 {
					t.Errorf("b was sent %d batches", n)
				}
				a.add("u", 40)
				w.links["c"] = l
				time.AfterFunc(10*time.Second, func() {
					w.mu.Lock()
					defer w.mu.Unlock()
					w.links["c"] = sound
				})
				w.want(a.drain(time.Minute), handoff.Report{Handed: 40})
				w.want(len(w.nodes["c"].unfinished()), 80)
			})
		})
	}
}

// Recording a peer's verdicts in a failing store gives up within the time that a stopping node allows.
func TestRecordingVerdictsIsTimeLimited(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		w.links["b"] = undialed
		a := w.nodes["a"]
		a.add("u", 4)
		a.disk.SetFault(storetest.Failing("Keep", 1<<20, false))
		start := time.Now()
		a.drain(time.Second)
		if over := time.Since(start) - time.Second; over > time.Second {
			t.Errorf("it went on for %v when time was up", over)
		}
	})
}

func TestSlowPeerCostsOneMoreScanAndKeepsTheOrder(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		a, b := w.nodes["a"], w.nodes["b"]
		a.add("u", 120)
		queued := func(n *node) (ids []job.ID) {
			for e, err := range n.Waiting(t.Context(), job.Calls) {
				n.ok(err)
				ids = append(ids, e.ID)
			}
			return ids
		}
		want := queued(a)
		w.links["b"] = first(slow(2*time.Second), slow(time.Second))
		w.want(a.drain(time.Minute), handoff.Report{Handed: 120})
		w.want(a.reads, 2)
		w.want(slices.Equal(queued(b), want), true)
	})
}

// Until the node has deleted them, the jobs would show a stale status and block their order keys.
func TestFailedDeletionOfHandedJobsIsRepeated(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		a := w.nodes["a"]
		a.add("u", 4)
		a.disk.SetFault(storetest.Failing("Forget", 40, false))
		a.drain(time.Second)
		a.resume(time.Minute)
		w.want(a.offered(), 0)
		w.want(len(w.nodes["b"].unfinished()), 4)
	})
}
