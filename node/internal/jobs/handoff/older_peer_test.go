package handoff_test

import (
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
