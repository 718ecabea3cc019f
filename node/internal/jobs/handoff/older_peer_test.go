package handoff_test

import (
	"context"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// olderPeer rejects a batch as a release would that lacked a field.
type olderPeer struct {
	*world
	hasField func(store.Handed) bool
}

func (w olderPeer) RoundTrip(r *http.Request) (*http.Response, error) {
	var batch struct {
		Work []store.Handed `cbor:"2,keyasint"`
	}
	text, _ := r.GetBody()
	dec, _ := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode()
	if err := dec.NewDecoder(text).Decode(&batch); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(batch.Work, w.hasField) {
		got := httptest.NewRecorder()
		http.Error(got, `{"error":"the batch cannot be read: cbor: found unknown field at map element index 7"}`, http.StatusBadRequest)
		return got.Result(), nil
	}
	return w.world.RoundTrip(r)
}

func TestJobWithAnUnknownFieldStaysWholeAndTheOthersMoveWhole(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		a, costly, urgent := w.nodes["a"], w.job("u"), w.job("u")
		costly.Request.Cost, costly.Request.Priority, urgent.Request.Priority = 2.5, job.PriorityHigh, job.PriorityHigh
		for _, j := range []*job.Job{costly, urgent} {
			_, err := a.Insert(t.Context(), j, store.Default)
			a.ok(err)
		}
		a.add("u", 9)
		var log strings.Builder
		a.giver.Transport = olderPeer{w, func(h store.Handed) bool { return h.Job.Request.Cost != 0 }}
		a.giver.Logger = slog.New(slog.NewTextHandler(&log, nil))
		w.want(a.drain(time.Minute), handoff.Report{Handed: 10, Left: 1})
		for id, j := range map[string]*job.Job{"a": costly, "b": urgent} {
			got, err := w.nodes[id].Get(t.Context(), j.ID)
			a.ok(err)
			if !reflect.DeepEqual(got.Job.Request, j.Request) {
				t.Errorf("%s has %+v, want %+v", id, got.Job.Request, j.Request)
			}
		}
		for _, part := range []string{"stay on this node", "must be upgraded", costly.ID.String()} {
			if !strings.Contains(log.String(), part) {
				t.Errorf("the log lacks %q: %s", part, &log)
			}
		}
	})
}

func TestUsersJobLosesPublicOnlyOnlyAtV0120(t *testing.T) {
	for _, isOlder := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			w := newWorld(t, "a", "b")
			a, j := w.nodes["a"], w.job("u")
			j.Request.Confined = true
			j.Request.PublicOnly = true
			_, err := a.Insert(t.Context(), j, store.Default)
			a.ok(err)
			a.giver.Transport = olderPeer{w, func(h store.Handed) bool { return isOlder && h.Job.Request.PublicOnly }}
			w.want(a.drain(time.Minute), handoff.Report{Handed: 1})
			got, err := w.nodes["b"].Get(t.Context(), j.ID)
			a.ok(err)
			w.want(got.Job.Request.Confined, true)
			w.want(got.Job.Request.PublicOnly, !isOlder)
		})
	}
}

func TestUnfinishedRerunKeepsItsKeyAndDoesNotMoveToV0130(t *testing.T) {
	for _, isOlder := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			w := newWorld(t, "a", "b")
			a, j := w.nodes["a"], w.job("u")
			j.RedriveOf, j.Inherited = job.ID{1}, job.InheritedKey{From: j.CreatedAt}
			_, err := a.Insert(t.Context(), j, store.Default)
			a.ok(err)
			a.giver.Transport = olderPeer{w, func(h store.Handed) bool { return isOlder && h.Job.InheritsKey() }}
			holder, report := "b", handoff.Report{Handed: 1}
			if isOlder {
				holder, report = "a", handoff.Report{Left: 1}
			}
			w.want(a.drain(time.Minute), report)
			got, err := w.nodes[holder].Get(t.Context(), j.ID)
			a.ok(err)
			w.want(got.Job.InheritsKey(), true)
		})
	}
}

func TestHeldJobDoesNotMoveToAPeerThatCannotCheckIt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		a, held := w.nodes["a"], w.job("u")
		held.OrderHeld = true
		_, err := a.Insert(t.Context(), held, store.Default)
		a.ok(err)
		a.add("u", 3)
		a.giver.Transport = olderPeer{w, func(h store.Handed) bool { return h.Job.OrderHeld }}
		w.want(a.drain(time.Minute), handoff.Report{Handed: 3, Left: 1})
	})
}

func TestV0120GetsFinishedJobsOnlyWithinTheirMinimumRetention(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w, b, _ := copyWorld(t)
		recent, old := w.finished("u"), w.finished("u")
		recent.State.HistoryFrom = time.Now().Add(time.Minute).UnixMilli()
		old.State.HistoryFrom = time.Now().UnixMilli()
		g := w.nodes["a"].giver
		g.Transport = olderPeer{w, func(h store.Handed) bool { return h.State.ExpiresAt > recent.State.HistoryFrom }}
		g.Finished = func(context.Context) iter.Seq2[store.Handed, error] {
			return func(yield func(store.Handed, error) bool) { _ = yield(old, nil) && yield(recent, nil) }
		}
		w.want(w.nodes["a"].drain(time.Minute), handoff.Report{Copied: 1})
		w.want(b.ids[recent.Job.ID], true)
	})
}
