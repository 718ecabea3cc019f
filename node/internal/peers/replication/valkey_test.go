package replication

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Under load, a write is nearly always in flight when a renewal finds that Valkey's replicas are back.
func TestWriteInFlightDoesNotUndoTheReturnOfTheReplicas(t *testing.T) {
	var node atomic.Pointer[Valkey]
	stub := valkeytest.NewStub(t, func([]string) string {
		node.Load().setState(healthy, nil)
		return "*1\r\n+ok\r\n"
	})
	r, err := NewValkey(Config{Logger: slog.New(slog.DiscardHandler)},
		ValkeyConfig{Target: link.Target{URL: stub.URL()}, WaitReplicas: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	node.Store(r)
	r.setState(replicasBehind, nil)
	_, confirmed, err := r.send(t.Context(), &r.inserter.writer, []Write{{Op: OpCheck}})
	if err != nil || confirmed || r.state() != healthy {
		t.Errorf("confirmed %t, error %v, state %s; want an unconfirmed write and the state ok", confirmed, err, r.state())
	}
}

// The other nodes may have copied their keys again before this node's next renewal shows them.
func TestFirstNodeOnAnEmptyValkeyStillClaimsKeys(t *testing.T) {
	server := valkeytest.Start(t)
	r, err := NewValkey(Config{NodeID: "a", Takeover: time.Minute, Logger: slog.New(slog.DiscardHandler)},
		ValkeyConfig{Target: link.Target{URL: server.URL()}})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for _, want := range []bool{true, false} {
		server.Do("FLUSHALL")
		if err := r.renew(t.Context()); err != nil || r.lease.view.Load().alone() != want {
			t.Errorf("error %v, view %+v; want alone to be %t", err, r.lease.view.Load(), want)
		}
	}
}

type emptyStore struct{ Local }

func (emptyStore) Get(context.Context, job.ID) (job.Snapshot, error) {
	return job.Snapshot{}, store.ErrNotFound
}

// A returning node may drop a job that another region has taken between its cancellation and the confirmation.
func TestCancellationOfADroppedJobIsNotConfirmed(t *testing.T) {
	server, dropped := valkeytest.Start(t), new(job.Job)
	r, err := NewValkey(Config{Local: emptyStore{}, NodeID: "a", Takeover: time.Minute, Logger: slog.New(slog.DiscardHandler)},
		ValkeyConfig{Target: link.Target{URL: server.URL()}, Region: "ams"})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	taken := r.prefix + "taken:a"
	for _, command := range [][]string{{"HSET", taken, dropped.ID.String(), "2"}, {"DEL", taken}} {
		server.Do(command...)
		if err := r.renew(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := r.ConfirmCancelled(t.Context(), dropped); !fault.Is(err, fault.Unavailable) {
			t.Errorf("after %s on the taken list, the confirmation returned %v", command[0], err)
		}
	}
}

type oneJobStore struct {
	Local
	job job.Snapshot
}

func (s oneJobStore) Get(context.Context, job.ID) (job.Snapshot, error) { return s.job, nil }

// After a freeze, a write may follow the renewal of the lease before that has published its view.
func TestCancellationOfATakenJobIsNotConfirmedOnAnOldView(t *testing.T) {
	server := valkeytest.Start(t)
	cancelled := job.Snapshot{Job: new(job.Job), State: job.State{Status: job.Failed, ExpiresAt: time.Now().Add(time.Hour).UnixMilli()}}
	r, err := NewValkey(Config{Local: oneJobStore{job: cancelled}, NodeID: "a", Takeover: time.Minute, Logger: slog.New(slog.DiscardHandler)},
		ValkeyConfig{Target: link.Target{URL: server.URL()}, Region: "ams"})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := r.renew(t.Context()); err != nil {
		t.Fatal(err)
	}
	server.Do("HSET", r.prefix+"taken:a", cancelled.Job.ID.String(), "2")
	if err := r.ConfirmCancelled(t.Context(), cancelled.Job); !fault.Is(err, fault.Unavailable) {
		t.Errorf("the confirmation returned %v", err)
	}
}
