package handoff_test

import (
	"context"
	"iter"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// copies records the finished jobs that a node imports.
type copies struct {
	mu  sync.Mutex // guards ids
	ids map[job.ID]bool
}

func (c *copies) Import(_ context.Context, jobs []store.Handed) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, h := range jobs {
		c.ids[h.Job.ID] = true
	}
	return len(jobs), nil
}

func (w *world) finished(user string) store.Handed {
	return store.Handed{
		Job: w.job(user), State: job.State{Status: job.Completed, ExpiresAt: time.Now().Add(time.Hour).UnixMilli()},
		Webhook: job.Webhook{State: job.WebhookDelivered},
	}
}

// copyWorld has node a with 100 finished jobs. Node b ranks first for all of them, node c second.
func copyWorld(t *testing.T) (w *world, b, c *copies) {
	t.Helper()
	w = newWorld(t, "a", "b", "c")
	w.owners = func(*job.Job) []string { return []string{"b", "c"} }
	b, c = &copies{ids: map[job.ID]bool{}}, &copies{ids: map[job.ID]bool{}}
	w.nodes["b"].taker.Copies, w.nodes["c"].taker.Copies = b, c
	g := w.nodes["a"].giver
	g.Recipient = w.Owner
	g.Finished = func(context.Context) iter.Seq2[store.Handed, error] {
		return func(yield func(store.Handed, error) bool) {
			user := "the first user"
			for i := 0; i < 100 && yield(w.finished(user), nil); i++ {
				user = "u"
			}
		}
	}
	return w, b, c
}

func TestFinishedJobsGoToTheNextPeerIfTheOwnerCannotTakeThem(t *testing.T) {
	for name, l := range map[string]link{
		"older build": status(http.StatusNotFound), "full": status(http.StatusServiceUnavailable), "unreachable": undialed, "lost": lost,
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w, _, c := copyWorld(t)
				w.links["b"] = l
				w.want(w.nodes["a"].drain(time.Minute), handoff.Report{Copied: 100})
				w.want(len(c.ids), 100)
				if w.sent["b"] > 4*8 { // only the batches in flight, and their retries
					t.Errorf("the failing peer got %d requests", w.sent["b"])
				}
			})
		})
	}
}

func TestCopyingEndsAtOnceIfNoPeerTakesFinishedJobs(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w, _, _ := copyWorld(t)
		w.nodes["b"].taker.Copies = nil
		w.nodes["c"].refuse(errCut)
		start := time.Now()
		w.want(w.nodes["a"].drain(time.Minute), handoff.Report{})
		w.want(time.Since(start), time.Duration(0))
	})
}

func TestLostResponseDoesNotDivertFinishedJobs(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w, b, c := copyWorld(t)
		w.links["b"] = first(mute, sound)
		w.want(w.nodes["a"].drain(time.Minute), handoff.Report{Copied: 100})
		w.want([2]int{len(b.ids), len(c.ids)}, [2]int{100, 0})
	})
}

func TestShortLinkFailureDoesNotDivertFinishedJobs(t *testing.T) {
	for name, broken := range map[string]link{"unreachable": undialed, "reset": lost} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w, b, c := copyWorld(t)
				w.links["b"] = until(time.Now().Add(2*time.Second), broken, sound)
				w.want(w.nodes["a"].drain(time.Minute), handoff.Report{Copied: 100})
				w.want([2]int{len(b.ids), len(c.ids)}, [2]int{100, 0})
			})
		})
	}
}

func TestUnreadableFinishedJobDoesNotBlockOthers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w, b, _ := copyWorld(t)
		w.unfit["b"] = "the first user"
		w.want(w.nodes["a"].drain(time.Minute), handoff.Report{Copied: 99})
		w.want(len(b.ids), 99)
	})
}

func TestUnfinishedWorkIsHandedOverBeforeFinishedJobs(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w, _, _ := copyWorld(t)
		a := w.nodes["a"]
		finished := a.giver.Finished
		a.add("u", 30)
		a.giver.Recipient = w.Owner
		a.giver.Finished = func(ctx context.Context) iter.Seq2[store.Handed, error] {
			w.want(len(w.nodes["b"].unfinished()), 30)
			return finished(ctx)
		}
		w.want(a.drain(time.Minute), handoff.Report{Handed: 30, Copied: 100})
	})
}

func TestJobWithWorkLeftIsRejectedAsACopy(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w, b, _ := copyWorld(t)
		for name, edit := range map[string]func(*store.Handed){
			"queued":          func(h *store.Handed) { h.State.Status = job.Queued },
			"pending webhook": func(h *store.Handed) { h.Webhook.State = job.WebhookPending },
			"no expiry":       func(h *store.Handed) { h.State.ExpiresAt = 0 },
		} {
			h := w.finished("u")
			edit(&h)
			got := w.nodes["b"].post(encode(t, body{Version: 1, Work: []store.Handed{h}}), func(r *http.Request) { r.URL.Path = handoff.FinishedPath })
			if got.Code != http.StatusBadRequest || len(b.ids) != 0 {
				t.Errorf("%s: %d %s", name, got.Code, got.Body)
			}
		}
	})
}
