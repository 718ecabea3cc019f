package rebalance

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/agenda"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// minIdlePause is the least time between two scans that find no finished job of another member.
	minIdlePause = 5 * time.Second
	batchJobs    = 512
)

// LocalStore is a store without replication that has the optional interfaces which FinishedMover needs.
type LocalStore interface {
	store.Indexer
	handoff.Importer
}

// FinishedMover keeps each finished job on one node, the owner of its tenant. It is safe for concurrent use. Its exported
// fields are set before Run.
type FinishedMover struct {
	Cluster    *membership.Cluster
	Store      store.Store
	Local      LocalStore
	Importer   handoff.Importer // Store, which gives each job a copy
	Scheduler  *agenda.Agenda
	Tombstones *Tombstones
	// Enabled reports whether the node gives and takes jobs at present.
	Enabled func() bool
	// Send copies jobs to a member, and returns how many it has stored.
	Send func(ctx context.Context, member string, jobs iter.Seq2[store.Handed, error]) int
	// Changed updates the replicated copies of jobs that were changed through Local.
	Changed func(context.Context, []job.ID)
	// Returned is called after jobs have left the store.
	Returned func()
	Logger   *slog.Logger

	// copiedAt is when jobs may last have been copied to or from this node, in Unix ms.
	copiedAt atomic.Int64
	arrived  atomic.Bool

	mu sync.Mutex // guards the fields below, and is held while confirmed jobs are deleted
	// leaving holds the jobs that this node deletes once their owner has confirmed them.
	leaving map[job.ID]bool
}

// Routes returns the routes for peers.
func (f *FinishedMover) Routes() []mux.Route {
	return []mux.Route{{Pattern: "POST " + confirmPath, Access: mux.Peer, Handler: http.HandlerFunc(f.serveConfirm)}}
}

// MayHaveCopied reports whether jobs may have been copied to or from this node since a time.
func (f *FinishedMover) MayHaveCopied(since time.Time) bool {
	return since.UnixMilli() <= f.copiedAt.Load()
}

// Run returns finished jobs until ctx ends. A scan follows a change of the members at once,
// because a member that has returned may have stale originals.
func (f *FinishedMover) Run(ctx context.Context) error {
	f.copiedAt.Store(time.Now().UnixMilli())
	var before []string
	var earliest, due time.Time
	var retry time.Duration
	for range ctxtime.Rounds(ctx, tick) {
		peers, began := f.Cluster.ServingPeers(), time.Now()
		if !slices.Equal(peers, before) {
			f.copiedAt.Store(began.UnixMilli())
			before, due, retry = peers, began, 0
		}
		if len(peers) == 0 || !f.Enabled() || began.Before(due) && (began.Before(earliest) || !f.arrived.Load()) {
			continue
		}
		f.arrived.Store(false)
		moved, stayed, reading := f.scan(ctx, peers)
		earliest = time.Now().Add(retryPause * reading)
		switch {
		case moved > 0:
			f.Logger.Info("returned finished jobs to their owners", "moved", moved, "stayed", stayed,
				"took", time.Since(began).String())
			f.Returned()
			due, retry = began, 0
		case stayed > 0:
			retry = backoff.Next(retry, tick, stableFor)
			due = earliest.Add(retry)
		default:
			due = time.Now().Add(max(idlePause*reading, minIdlePause))
		}
	}
	return nil
}

// scan returns the finished jobs of the given peers, and counts those that have left and those that have not. reading
// is the time spent on the store, without the waits for peers.
func (f *FinishedMover) scan(ctx context.Context, peers []string) (moved, stayed int, reading time.Duration) {
	began := time.Now()
	foreign, err := f.findForeign(ctx, peers)
	reading = time.Since(began)
	if err != nil && ctx.Err() == nil {
		f.Logger.Warn("failed to list the finished jobs", "error", err)
	}
	for _, owner := range peers {
		// Failed jobs and undelivered webhooks expire last. They go first, because they are the ones that change.
		jobs := foreign[owner]
		slices.SortStableFunc(jobs, func(a, b foreignJob) int { return cmp.Compare(b.expiresAt, a.expiresAt) })
		t := transfer{FinishedMover: f, owner: owner}
		for batch := range slices.Chunk(jobs, batchJobs) {
			if !f.Enabled() || t.move(ctx, batch) != nil {
				break
			}
		}
		moved += t.moved
		stayed += len(jobs) - t.moved
		reading += t.reading
	}
	return moved, stayed, reading
}

type foreignJob struct {
	id        job.ID
	expiresAt int64
}

// findForeign returns the ended jobs of each peer. It reads one job of each tenant and route. A call without an
// idempotency key belongs to the node that has accepted it, because no other node looks for it. The jobs of batches
// stay, because a driver that missed a moving line would submit it again.
func (f *FinishedMover) findForeign(ctx context.Context, peers []string) (map[string][]foreignJob, error) {
	type group struct {
		tenant uint64
		route  uint32
	}
	foreign := make(map[string][]foreignJob)
	owners := make(map[group]string)
	creators := make(map[job.NodeTag]string)
	for _, id := range peers {
		creators[job.TagOf(id)] = id
	}
	delete(creators, job.TagOf(f.Cluster.SelfID()))
	for d, err := range f.Local.Digests(ctx) {
		if err != nil {
			return foreign, err
		}
		owner, known := owners[group{d.Tenant, d.Route}]
		switch {
		case d.Internal:
			continue
		case d.Attached:
			owner = creators[d.ID.NodeTag()]
		case !known:
			if s, err := f.Store.Get(ctx, d.ID); err == nil {
				owner = f.Cluster.OwnerOfFinished(ctx, s.Job)
				owners[group{d.Tenant, d.Route}] = owner
			}
		}
		if owner != "" && slices.Contains(peers, owner) {
			foreign[owner] = append(foreign[owner], foreignJob{d.ID, d.ExpiresAt})
		}
	}
	return foreign, nil
}

// transfer is the part of a scan that concerns one owner.
type transfer struct {
	*FinishedMover
	owner   string
	moved   int
	reading time.Duration
	full    bool // the owner stores no more jobs, but can still confirm those that it has
}

// move sends the owner those of a batch's jobs that it lacks, and deletes those that it then confirms.
func (t *transfer) move(ctx context.Context, batch []foreignJob) error {
	began := time.Now()
	var versions []version
	leaving := make(map[job.ID]bool, len(batch))
	for _, j := range batch {
		if v, ok := t.versionHere(ctx, j.id); ok {
			versions = append(versions, v)
			leaving[j.id] = true
		}
	}
	t.reading += time.Since(began)
	t.mu.Lock()
	t.leaving = leaving
	t.mu.Unlock()
	confirmed, lacking, err := t.confirm(ctx, versions)
	if len(lacking) > 0 && !t.full {
		t.copiedAt.Store(time.Now().UnixMilli())
		t.full = t.Send(ctx, t.owner, t.copies(ctx, lacking)) == 0
		confirmed, _, err = t.confirm(ctx, versions)
	}
	if err != nil {
		return err
	}
	return t.forget(ctx, confirmed)
}

// copies iterates over the jobs that are still finished.
func (f *FinishedMover) copies(ctx context.Context, versions []version) iter.Seq2[store.Handed, error] {
	return func(yield func(store.Handed, error) bool) {
		for _, v := range versions {
			if h, ok := f.read(ctx, v.ID); ok && !yield(h, nil) {
				return
			}
		}
	}
}

// forget deletes the confirmed jobs that have not changed since.
func (t *transfer) forget(ctx context.Context, confirmed []version) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var ids []job.ID
	var work []store.Handed
	for _, v := range confirmed {
		if !t.leaving[v.ID] || !t.Scheduler.TryLock(v.ID) {
			continue
		}
		defer t.Scheduler.Unlock(v.ID) //nolint:revive // a redrive or a redelivery waits, and then finds the owner
		if now, ok := t.versionHere(ctx, v.ID); ok && now == v {
			ids = append(ids, v.ID)
			work = append(work, store.Handed{Job: &job.Job{ID: v.ID}})
		}
	}
	// No job is offered, so Forget only passes the replicated copies to the owner.
	if err := cmp.Or(t.Store.Forget(ctx, t.owner, work), t.Local.Delete(ctx, ids)); err != nil {
		return err
	}
	t.moved += len(ids)
	return nil
}

// keep cancels the deletion of a job, because a peer is about to rely on this node's copy. Two nodes that each take the
// other for the owner would otherwise both delete it.
func (f *FinishedMover) keep(id job.ID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.leaving, id)
}
