package handoff_test

import (
	"context"
	"iter"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/handoff"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

func TestUnfinishedJobWithoutItsPayloadStays(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		a, j := w.nodes["a"], w.job("u")
		j.Request.Withheld = new(job.Withheld)
		_, err := a.Insert(t.Context(), j, store.Default)
		a.ok(err)
		a.add("u", 1)
		w.want(a.drain(time.Minute), handoff.Report{Handed: 1, Left: 1})
	})
}

func TestOlderPeerGetsNoCopyWithoutItsPayload(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w, b, _ := copyWorld(t)
		g := w.nodes["a"].giver
		g.Transport = firstRelease{w}
		whole := w.finished("u")
		g.Finished = func(context.Context) iter.Seq2[store.Handed, error] {
			return func(yield func(store.Handed, error) bool) {
				for more, i := yield(whole, nil), 1; more && i < g.BatchJobs; i++ {
					h := w.finished("u")
					h.Job.Request.Withheld = new(job.Withheld)
					more = yield(h, nil)
				}
			}
		}
		w.want(w.nodes["a"].drain(time.Minute), handoff.Report{Copied: 1})
		w.want(b.ids[whole.Job.ID], true)
	})
}
