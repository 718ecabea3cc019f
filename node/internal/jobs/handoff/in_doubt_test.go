package handoff_test

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// An in-doubt job that the peer cannot decode blocks neither the other in-doubt jobs nor new ones. Only that job stays in doubt.
func TestInvalidInDoubtJobDoesNotBlockOthers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		a, b := w.nodes["a"], w.nodes["b"]
		a.add("u", 3)
		a.add("strange", 1)
		w.links["b"] = mute
		w.want(a.drain(time.Minute), handoff.Report{Doubt: 4})
		w.links["b"], w.unfit["b"] = sound, "strange"
		a.add("u", 5)
		w.want(a.drain(time.Minute), handoff.Report{Handed: 8, Doubt: 1})
		w.want(len(b.unfinished()), 9)
		w.want(a.offered(), 1)
	})
}

// If a peer rejects a resent batch because of one job, the jobs that it already has are not reclaimed after Patience.
func TestResumeReclaimsOnlyTheInvalidJob(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		a := w.nodes["a"]
		a.add("u", 3)
		a.add("strange", 1)
		w.links["b"] = mute
		w.want(a.drain(time.Minute), handoff.Report{Doubt: 4})
		a.start()
		w.links["b"], w.unfit["b"] = sound, "strange"
		a.ok(a.giver.Resume(t.Context()))
		w.want(len(a.unfinished()), 1) // the job that the peer cannot decode
		w.want(a.offered(), 0)
	})
}

// If the store cannot be read when Patience expires, Resume retries instead of stopping the node.
func TestResumeRetriesFailedReads(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, a := leftInDoubt(t, 4, lost)
		patience := time.Now().Add(a.giver.Patience)
		reads := 0
		a.unread = func() bool {
			if time.Now().Before(patience) {
				return false
			}
			reads++
			return reads < 10 && reads%2 == 0 // reading the in-doubt jobs succeeds, and reading them to reclaim them fails
		}
		a.ok(a.giver.Resume(t.Context()))
		if reads < 10 {
			t.Errorf("offers were read %d times", reads)
		}
		a.queued()
		if n := len(a.unfinished()); n != 4 {
			t.Errorf("%d jobs were taken back", n)
		}
	})
}

// A full peer is asked about every in-doubt job, even after it has rejected some. The jobs that it has are not reclaimed.
func TestFullPeerResolvesAllInDoubtJobs(t *testing.T) {
	for name, from := range map[string]int{"it has the first batch": 0, "it has the last batch": 4} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newWorld(t, "a", "b")
				a, b := w.nodes["a"], w.nodes["b"]
				a.add("u", 8)
				var work []store.Handed
				for h, err := range a.Unfinished(t.Context()) {
					a.ok(err)
					work = append(work, h)
				}
				offered, err := a.Offer(t.Context(), "b", work)
				a.ok(err)
				w.want(len(offered), 8)
				w.want(b.post(encode(t, body{Version: 1, Work: work[from : from+4]})).Code, http.StatusOK)
				b.refuse(errors.New("no room"))
				a.start()
				a.ok(a.giver.Resume(t.Context()))
				w.want(len(a.unfinished()), 4)
				w.once(8)
			})
		})
	}
}
