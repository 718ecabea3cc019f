package erasure

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/cancellation"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/groups"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/retention"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/usage"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	pageSize = 1000
	// parallelism is how many jobs are cancelled at once, so that they share a disk sync.
	parallelism = 256
)

// User names the user to delete.
type User struct {
	ID string
	// Host, unless it is empty, spares the sessions at other hosts, and the jobs that write to those.
	Host string
}

// includesHost reports whether a session's host, which may be empty, is the user's.
func (u User) includesHost(host string) bool {
	return u.Host == "" || host == "" || sitesession.HostName(host) == sitesession.HostName(u.Host)
}

// owns reports whether a job goes with the user. A shared job stays, because other users may wait for it.
func (u User) owns(j *job.Job) bool {
	return j.Request.UserID == u.ID && j.Request.Scope != job.ScopeShared
}

func (u User) isAtOtherHost(j *job.Job) bool {
	return j.Request.ToSession() && !u.includesHost(j.Request.Session().Host)
}

// Covers reports whether a thing is old enough to be deleted. For a job it gets the job's ID and CreatedAt. For
// anything else it gets the zero ID and a time in Unix ms, and must then also hold for all earlier times.
type Covers func(id job.ID, createdAt int64) bool

// Local deletes what one node holds of a user. It is safe for concurrent use.
type Local struct {
	// Jobs includes the web requests.
	Jobs store.Store
	// Control cancels jobs and drops webhooks. Mute keeps an unfinished job from sending its webhook.
	Control *cancellation.Webhooks
	Mute    func(id job.ID) (isNew bool)
	// Delete removes finished jobs with their responses and their copies. It is nil if the store cannot delete.
	Delete   func(ctx context.Context, keys map[job.ID]job.Key) error
	KeptKeys store.KeyKeeper // may be nil
	Batches  *batches.Service
	Sessions Sessions

	Usage       *usage.Ledger
	UsageCopies usage.Copies // nil without replication
}

// Erase removes what this node holds of a user. After an error it has done what it could, and a repeat does the rest.
func (l *Local) Erase(ctx context.Context, user User, covers Covers) (Removed, error) {
	defer l.Usage.Hide(user.ID)() // a cancelled call counts as a failure
	e := &erasure{Local: l, user: user, covers: covers}
	var failure error
	// Each step ends what could add to the later ones.
	for _, step := range []func(context.Context) error{
		e.deleteBatches, e.stopJobs, e.stopDeliveries, e.deleteJobs, e.freeKeys, e.deleteSessions, e.anonymizeUsage,
	} {
		failure = cmp.Or(failure, step(ctx))
	}
	e.removed.Cancelled, e.removed.Webhooks = int(e.cancelled.Load()), int(e.dropped.Load())
	return e.removed, cmp.Or(failure, l.Jobs.Sync(ctx))
}

// erasure is one call of Erase.
type erasure struct {
	*Local
	user   User
	covers Covers

	batchIDs           []string
	newest             job.ID // of the jobs that stopJobs has found
	removed            Removed
	cancelled, dropped atomic.Int64
}

func (e *erasure) coversTime(at int64) bool { return e.covers(job.ID{}, at) }

func (e *erasure) coversJob(j *job.Job) bool {
	if line := j.Request.BatchLine; line != nil && slices.Contains(e.batchIDs, line.Batch) {
		return true // a batch submits its lines long after its creation
	}
	return !e.user.isAtOtherHost(j) && e.covers(j.ID, j.CreatedAt)
}

// pages iterates over the covered jobs that match a query, from newest to oldest.
func (e *erasure) pages(ctx context.Context, q store.Query) iter.Seq2[[]job.Snapshot, error] {
	return func(yield func([]job.Snapshot, error) bool) {
		q.Limit = pageSize
		for more := true; more; more = !q.Before.IsZero() {
			page, err := e.Jobs.List(ctx, q)
			covered := slices.DeleteFunc(page.Jobs, func(s job.Snapshot) bool { return !e.coversJob(s.Job) })
			if !yield(covered, err) || err != nil {
				return
			}
			q.Before = page.Next
		}
	}
}

func (e *erasure) deleteBatches(ctx context.Context) (err error) {
	e.batchIDs, err = e.Batches.DeleteOfUser(ctx, e.user.ID, e.coversTime)
	for _, id := range e.batchIDs {
		if batches.IsBatchID(id) {
			e.removed.Batches.add(id)
		} else {
			e.removed.Files.add(id)
		}
	}
	return err
}

// stopJobs cancels the user's jobs, and ends their webhooks.
func (e *erasure) stopJobs(ctx context.Context) (failure error) {
	for page, err := range e.pages(ctx, store.Query{UserID: e.user.ID}) {
		if e.newest.IsZero() && len(page) > 0 {
			e.newest = page[0].Job.ID
		}
		failure = cmp.Or(failure, err, e.stopAll(ctx, page))
	}
	return failure
}

// stopDeliveries ends the webhooks with which other users' jobs write to the user's sessions.
func (e *erasure) stopDeliveries(ctx context.Context) (failure error) {
	isForOther := func(s job.Snapshot) bool {
		r := &s.Job.Request
		return !r.ToSession() || sitesession.AddressOf(r.Session().ID()).User != e.user.ID
	}
	for _, q := range []store.Query{{Status: job.Queued}, {Webhook: job.WebhookPending}} {
		q.Hints.Receiver = job.SessionReceiver
		for page, err := range e.pages(ctx, q) {
			failure = cmp.Or(failure, err, e.stopAll(ctx, slices.DeleteFunc(page, isForOther)))
		}
	}
	return failure
}

// stopAll stops jobs in an order that starts none of them.
func (e *erasure) stopAll(ctx context.Context, jobs []job.Snapshot) (failure error) {
	links := make([]groups.Link, len(jobs))
	for i, s := range jobs {
		r := &s.Job.Request
		links[i] = groups.Link{User: r.UserID, Group: r.Group, After: r.After, Parked: s.State.Parked()}
	}
	for _, wave := range groups.CancelWaves(links) {
		var group errgroup.Group
		group.SetLimit(parallelism)
		for _, i := range wave {
			group.Go(func() error { return e.stop(ctx, jobs[i]) })
		}
		failure = cmp.Or(failure, group.Wait())
	}
	return failure
}

// stop keeps a job from delivering its webhook, and cancels it if it is the user's own.
func (e *erasure) stop(ctx context.Context, s job.Snapshot) error {
	id, unfinished := s.Job.ID, !s.State.Phase().Ended()
	dropped := unfinished && s.Job.HasWebhook() && e.Mute(id)
	defer func() {
		if dropped {
			e.dropped.Add(1)
		}
	}()
	if unfinished && e.user.owns(s.Job) {
		_, err := e.Control.Cancel(ctx, id)
		if err == nil {
			e.cancelled.Add(1)
		} else if !movedOn(err) {
			return err
		}
	}
	if !s.Job.HasWebhook() {
		return nil
	}
	now, err := e.Jobs.Get(ctx, id) // it may have ended before it was muted
	if err == nil && now.Webhook.Phase() == job.WebhookPending {
		err = e.Control.Drop(ctx, id)
		dropped = dropped || err == nil
	}
	if movedOn(err) {
		return nil
	}
	return err
}

// movedOn reports whether a job or a delivery has ended by itself, or has left the node.
func movedOn(err error) bool {
	return errors.Is(err, store.ErrNotFound) || fault.Is(err, fault.Conflict)
}

// deleteJobs spares the jobs that the user has submitted since stopJobs began.
func (e *erasure) deleteJobs(ctx context.Context) (failure error) {
	stays := func(s job.Snapshot) bool { return !e.user.owns(s.Job) || bytes.Compare(s.Job.ID[:], e.newest[:]) > 0 }
	for page, err := range e.pages(ctx, store.Query{UserID: e.user.ID}) {
		page = slices.DeleteFunc(page, stays)
		if err == nil && len(page) > 0 {
			err = e.deletePage(ctx, page)
		}
		if err != nil && !errors.Is(err, errJobLeft) {
			return err
		}
		failure = cmp.Or(failure, err)
	}
	return failure
}

var errJobLeft = errors.New("a job has changed during its deletion")

func (e *erasure) deletePage(ctx context.Context, page []job.Snapshot) (failure error) {
	if e.Delete == nil {
		return errors.New("its store cannot delete jobs")
	}
	keys := make(map[job.ID]job.Key)
	for _, s := range page {
		if s.State.Phase().Ended() && s.Webhook.Phase() != job.WebhookPending {
			keys[s.Job.ID] = s.Job.Request.Key()
		}
	}
	if err := e.Batches.DeleteRests(ctx, page); err != nil {
		return err
	}
	if err := e.Delete(ctx, keys); err != nil {
		return err
	}
	for _, s := range page {
		if _, err := e.Jobs.Get(ctx, s.Job.ID); errors.Is(err, store.ErrNotFound) {
			e.removed.Jobs++
		} else {
			failure = errJobLeft
		}
	}
	return failure
}

func (e *erasure) freeKeys(ctx context.Context) (err error) {
	if e.KeptKeys == nil {
		return nil
	}
	tenant := job.Key{UserID: e.user.ID}.Tenant()
	e.removed.Keys, err = retention.FreeKeys(ctx, e.KeptKeys, func(k store.KeptKey) (free, more bool) {
		return k.Tenant == tenant && e.covers(k.ID, k.ID.Time().UnixMilli()), true
	})
	return err
}

func (e *erasure) anonymizeUsage(ctx context.Context) (err error) {
	e.removed.UsageRows, err = e.Usage.Anonymize(ctx, e.user.ID, e.coversTime, e.UsageCopies)
	return err
}
