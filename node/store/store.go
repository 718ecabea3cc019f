// Package store defines the interface of durable job storage.
//
// A store holds jobs, their states, the tenant queues, the retry schedule and pending webhook deliveries. Each write is atomic:
// after a crash it has been applied completely or not at all. An acknowledged write survives a process crash. An inserted job also
// survives power loss if its Durability is Sync. A store contains no policy. The caller chooses each transition, using the rules
// in package job.
//
// Every unfinished job is recorded in exactly one location: its tenant queue (while it waits or is being sent), the retry
// schedule, or the set of jobs offered to a peer. The same holds for every pending webhook delivery. A restarted process therefore
// finds all work by reading these locations. The one exception is a job that started without queueing. It is in none of the
// locations while its first attempt is open, and Interrupted reports it after a restart.
//
// The API calls a tenant queue a lane, a queue kind (jobs or webhook deliveries) a line, and a sequence number an order. An
// attempt is open from its recorded start until its outcome is recorded. A delivery is settled once it has a final state.
//
// # Writing a store
//
// node.Deps.OpenStore may return any Store that passes storetest.Run, and for drain mode storetest.RunLedger. When
// Settle records that a webhook has failed or was rejected, the store must keep the job for at least
// node.StoreOptions.FailedTTL, so that an operator can redeliver it. To wrap a built-in store, pass it that and
// StoreOptions.History.
//
// Some features need optional interfaces or methods. A feature needs all that its item names. The single methods have
// the signatures and contracts of pebblestore.Store. Without them:
//
//   - [Delayer]: the node rejects delayed jobs.
//   - [Orderer]: it rejects jobs with an order key.
//   - [Grouper]: it rejects jobs with group or after.
//   - [Deleter], [Delayer] and Import: it rejects batches.
//   - [Rewriter]: it rejects the redelivery of a webhook with new headers or a new host.
//   - [ResultKeeper]: a result keeps 64 KiB unless AQUIFER_RESULT_MAX_BYTES is set, and jobs start even if results fill
//     the disk.
//   - [PayloadReader]: a large result passes through memory and a temporary file on its way to each reader.
//   - [Indexer] and [ResultKeeper]: finished jobs stay only for their minimum retention, and one user can fill the
//     store. A rerun takes no idempotency key, and a crash during a redrive can run a job twice.
//   - [CredentialRemover]: completed jobs in the history keep their credentials.
//   - [KeyKeeper]: a job that is deleted for room frees its idempotency key.
//   - [KeyValues]: usage, the owners of a provider's objects, revocations and the drains of regions are kept only in
//     memory and on the cluster's other nodes.
//   - [Deleter] and Finished: lowering the retention does not delete earlier jobs from a full store.
//   - Finished and Import: a handoff moves unfinished work, but does not copy finished jobs. Replication needs them and
//     [Delayer].
//   - ReplicationState and SetReplicationState: a restarted node runs the expired jobs of an older Valkey snapshot
//     again.
//   - Disown, SetReplicationState, Import and [KeyValues]: the store does not know its node's ID, so a node on a copy
//     of it runs the original's jobs.
//   - Identity: a restarted node must wait for its own unconfirmed claims in Valkey to expire.
//   - Failed: the node keeps running after the store has failed.
//   - Full: GET /ready does not report a full store.
//   - ReusableBytes, as in sqlitestore.Store: space that the store has freed inside its files does not count as room.
//   - Checkpoint: GET /backup gives 404. In any case, aquifer restore reads only the files of the built-in stores.
//   - The methods of redirect.Pins: Run fails if regions are configured.
//
// Files and batches are stored as jobs that are never sent. Jobs that wait for their order key or for a group are delayed until the
// year 9999, so cancellations, handoffs and backups need no rule for them.
//
// # Which writes wait for a sync
//
// A built-in store is in sync mode if its flush interval is 0, which is the default, and otherwise in flush mode.
//
//   - In both modes: an insert with the durability Sync, a cancellation, a client's deletion, an operator's change to the
//     replicated table, Offer, Adopt, Import and a new ledger batch. Another system acts on their results, so power loss must not
//     undo them.
//   - In sync mode: also every new job except a call that ends with its client, every target override, region pin and redelivery,
//     and the deletion of reported jobs in drain mode.
//   - Whenever its insert did: the end of a job with an order key, so that power loss cannot repeat it after its successor.
//   - Never: other progress, such as the start or the outcome of an attempt. Waiting would cost throughput, and receivers must
//     deduplicate anyway. Progress reaches the operating system before the node acts on it. In sync mode it reaches the disk within
//     100 ms, or 5 ms for a job's outcome.
//
// # Results and history
//
// A job's state holds the first 64 KiB of its response, so a list never reads more. The whole body is the job's payload, which its
// webhook and its readers share. If the result's Rest says so, the store keeps the payload until the job is deleted, and otherwise
// only while a webhook may need it. Cutting a result deletes the payload and leaves the state alone, so a reader that finds no
// payload shows the start as truncated.
//
// A state has two times: HistoryFrom ends the minimum retention, and ExpiresAt the history. A store only expires jobs, and the node
// deletes them earlier for room. The entry of an idempotency key outlasts the time for which the key holds, so that the next job
// with that key finds the one that it reruns. A redrive stores the rerun, the key's entry and the original's RedrivenAs in one
// write.
//
// Each ended job has a [Digest] of about 100 bytes. Filters, the count of the history and the cluster read digests, and then only
// the jobs that they need. A store from before digests gets them in the background, and filters read all jobs until then. The node
// rewrites a completed job without its credentials if its digest lacks the flag Cleaned, and any later change to the job clears
// that flag. The hashes of the original request then go into a first header with an invalid name, because v0.13.0 rejects a handoff
// with a new field.
package store

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Errors that a store returns in addition to I/O errors.
var (
	// ErrNotFound means that the job does not exist or has expired.
	ErrNotFound = errors.New("store: job not found")
	// ErrStale means that the transition refers to an attempt that is not open, or that the job has ended. Nothing was changed.
	ErrStale = errors.New("store: transition is stale")
	// ErrClosed means that the store is closed or closing. The write may or may not have been applied.
	ErrClosed = errors.New("store: closed")
	// ErrFull means that the disk is full. Nothing was changed, unless the error also wraps a context error. In that case the
	// write may still be applied.
	ErrFull = errors.New("store: disk full")
	// ErrFailed means that a write failed unrecoverably. The store rejects all writes until it is reopened, and reopening recovers
	// every acknowledged write. A write that returned ErrFailed may be visible to reads without being on disk.
	ErrFailed = errors.New("store: failed")
	// ErrCorrupt means that a record cannot be decoded, so retrying does not help. Nothing was changed. The error text names the
	// record. Reads that scan many jobs log such a record and skip it, but do not delete it.
	ErrCorrupt = errors.New("store: unreadable record")
	// ErrVersion means that a newer version of this program wrote the data.
	ErrVersion = errors.New("store: unknown format version")
)

// Durability is the guarantee that comes with an acknowledged write.
type Durability uint8

const (
	// Default uses the durability that the store is configured with.
	Default Durability = iota
	// Flush means that the write survives a process crash. Power loss may lose the writes within the current sync lag.
	Flush
	// Sync means that the write is synced to disk.
	Sync
	// Replicated means that the job also has a copy outside the node. The node's replication provides it, so a Store is never asked
	// for it.
	Replicated
)

// String returns the durability's name on the wire.
func (d Durability) String() string {
	switch d {
	case Flush:
		return "flush"
	case Sync:
		return "sync"
	case Replicated:
		return "replicated"
	default:
		return "default"
	}
}

// Store is durable job storage. It is safe for concurrent use. Every method returns ErrClosed once the store is closing. A blocked
// method returns when ctx ends, but its write may still be applied.
type Store interface {
	Jobs
	Transitions
	Lanes
	Overrides
	Ledger
	HandOff
	Upkeep
}

// Jobs inserts and looks up jobs.
type Jobs interface {
	// Insert adds a job at the tail of its tenant queue. If another job has the same idempotency key, Insert changes nothing and
	// returns that job as the Holder. Of concurrent calls with the same key, exactly one inserts. A job with RedriveOf set takes
	// no key, except in an Indexer. Insert returns once the new job, or the existing holder, is as durable as d requires. On a full disk it returns
	// ErrFull immediately, while writes to accepted jobs continue for as long as possible.
	Insert(ctx context.Context, j *job.Job, d Durability) (Inserted, error)
	// InsertBegun is Insert for a job that can start immediately. It records the start of the first attempt in the same write. The
	// attempt is direct if j.Direct is set. The job is in no tenant queue while that attempt is open.
	InsertBegun(ctx context.Context, j *job.Job, startedAt time.Time, d Durability) (Inserted, error)
	// Find returns the job that has an idempotency key, or ErrNotFound.
	Find(ctx context.Context, key job.KeyHash) (Holder, error)
	// Get returns a snapshot of a job, or ErrNotFound.
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
	// Payload returns the full response body for a pending webhook delivery, which Get may return truncated. If no separate
	// payload is stored, it returns the same body as Get.
	Payload(ctx context.Context, id job.ID) ([]byte, error)
	// List returns jobs from the newest to the oldest.
	List(ctx context.Context, q Query) (Page, error)
}

// Inserted is the result of Insert or InsertBegun.
type Inserted struct {
	// Entry is the new job's queue entry. For InsertBegun, it is the entry that the job gets if it is queued later. It is zero for
	// a duplicate.
	Entry job.Entry
	// Holder is the existing job with the same idempotency key, or nil if the job was inserted.
	Holder *Holder
	// Durability is the guarantee that the store provided: Flush or Sync.
	Durability Durability
}

// Holder is the job that has an idempotency key.
type Holder struct {
	ID      job.ID
	Payload job.PayloadHash
	// OnlyRepeats is set if the job's hold is job.KeyHeldForRepeats.
	OnlyRepeats bool
	// Fingerprint is the job's job.Request.Fingerprint if OnlyRepeats is set, and otherwise zero.
	Fingerprint job.PayloadHash
	// Gone is the job's final status if a KeyKeeper has evicted the job, and otherwise empty.
	Gone job.Status
}

// Hashes returns what is known of the job's request.
func (h Holder) Hashes() job.Hashes {
	return job.Hashes{Payload: h.Payload, Fingerprint: h.Fingerprint}
}

// Blocks reports whether a request with the job's idempotency key is a duplicate.
func (h Holder) Blocks(r *job.Request) bool { return !h.OnlyRepeats || r.Repeats(h.Hashes()) }

// Excludes reports whether an Indexer must return h instead of inserting a job with the same idempotency key.
func (h Holder) Excludes(j *job.Job) bool {
	if j.InheritsKey() {
		return !j.Supersedes(h.ID)
	}
	return !h.OnlyRepeats || h.Blocks(&j.Request)
}

// Query selects jobs to list. Zero fields select everything.
type Query struct {
	UserID  string
	Status  job.Status
	Target  string           // host[:port] as in the URL
	Webhook job.WebhookState // state of the webhook delivery
	Limit   int              // maximum number of jobs; must be positive
	Before  job.ID           // pagination cursor: selects only jobs older than this one
	Hints   Hints
}

// Matches reports whether a job meets the query's conditions, apart from Before and Hints.
func (q Query) Matches(s job.Snapshot) bool {
	return (q.UserID == "" || q.UserID == s.Job.Request.UserID) &&
		(q.Status == "" || q.Status == s.State.Phase()) &&
		(q.Target == "" || q.Target == s.Job.Lane().Host()) &&
		(q.Webhook == "" || q.Webhook == s.Webhook.Phase())
}

// UpperBound returns the ID below which the query's jobs are, or zero if there is no bound. Only a query for their own user ID selects
// the records of batches, which are large and no client's jobs.
func (q Query) UpperBound() job.ID {
	first := job.FirstRecordID()
	if q.UserID == "" && (q.Before.IsZero() || bytes.Compare(q.Before[:], first[:]) > 0) {
		return first
	}
	return q.Before
}

// Page is one page of List results.
type Page struct {
	Jobs []job.Snapshot
	// Next is the Query.Before of the next page, or zero on the last page. A short or empty page can still have a Next, because
	// each call limits the number of jobs that it scans and the body bytes that it reads.
	Next job.ID
}

// Transitions changes the state of a job. In each method, next is the complete new state as package job computes it.
//
// Every transition survives a process crash. Owe, which a client requests, is as durable as the store's configuration says. In any
// configuration, power loss may lose the other transitions within SyncLag. The node then repeats the work under the same IDs.
//
// Begin opens an attempt. Retry and Finish close it, and return ErrStale if next.Tried is not the number of the open attempt.
// Without an open attempt, Finish ends a waiting job.
type Transitions interface {
	// Begin records the start of attempt next.Tried, together with next.Direct. The record survives a process crash. Otherwise an
	// attempt that crashes the process would never be counted, and would be repeated forever.
	Begin(ctx context.Context, e job.Entry, next job.State, startedAt time.Time) error
	// Join undoes the start of an open attempt that will not be made. The job waits in its tenant queue again. A job from
	// InsertBegun enters the queue at the Entry that InsertBegun returned. Join returns ErrStale if no attempt is open.
	Join(ctx context.Context, id job.ID) error
	// Retry moves the job from its tenant queue to the retry schedule, where it waits until next.DueAt.
	Retry(ctx context.Context, e job.Entry, next job.State) error
	// Finish ends the job, removes it from its queue or the retry schedule, and queues its webhook delivery, all atomically. It
	// returns the delivery's queue entry. f.Payload is the full response body if f.Next.Result is truncated, and nil otherwise.
	// The job is kept until f.Next.ExpiresAt. For a job without a webhook, Finish stores no delivery and no payload, and returns
	// the zero Entry. A ResultKeeper keeps more payloads than Finish and Settle say.
	Finish(ctx context.Context, f Finish) (job.Entry, error)
	// Record rewrites the state of a job without moving the job. It closes the open attempt if next.Attempts contains that
	// attempt. Callers use it for late responses and for attempts that a crash interrupted.
	Record(ctx context.Context, id job.ID, next job.State) error

	// Postpone moves a pending webhook delivery from its tenant queue to the retry schedule, where it waits until next.DueAt.
	Postpone(ctx context.Context, e job.Entry, next job.Webhook) error
	// Settle gives a pending webhook delivery its final state and removes it from its queue or the retry schedule. It deletes the
	// payload, unless the delivery failed or was rejected and may therefore be redelivered. In that case, a store that was opened
	// with a FailedTTL also sets Webhook.FailedAt, and extends State.ExpiresAt to at least that long from now.
	Settle(ctx context.Context, id job.ID, next job.Webhook) error
	// Owe queues a redelivery: it resets the webhook delivery of an ended job and puts it at the tail of its tenant queue. It
	// returns ErrStale unless the delivery has a final state.
	Owe(ctx context.Context, id job.ID) (job.Entry, error)
}

// Finish holds the arguments of Transitions.Finish.
type Finish struct {
	Job     *job.Job
	Next    job.State
	Payload []byte // see Transitions.Finish
	// ReplaceJob stores Job in place of the inserted job, to add a body that was withheld or to remove the credentials of a batch.
	// If a store ignores it, the job cannot be redriven, or the credentials stay.
	ReplaceJob bool
	// Pairs are written with the job by a store that implements KeyValues.
	Pairs []Pair
}

// Lanes gives access to the tenant queues and the retry schedule. Entries become visible in sequence-number order across all
// queues, so a reader that sees an entry also sees all earlier ones. The exceptions are entries that HandOff.Keep, Join and Record
// restore.
type Lanes interface {
	// Lane returns up to limit entries of one tenant queue in order, starting after the sequence number after.
	Lane(ctx context.Context, line job.Line, lane job.Lane, after job.Order, limit int) ([]job.Entry, error)
	// Ahead counts the entries of a tenant queue with sequence numbers strictly between after and before. It stops at limit.
	Ahead(ctx context.Context, line job.Line, lane job.Lane, after, before job.Order, limit int) (int, error)
	// Waiting iterates over all entries of a queue kind, one tenant queue at a time, each in order.
	Waiting(ctx context.Context, line job.Line) iter.Seq2[job.Entry, error]
	// Due returns up to limit retries and deadlines that are due at now, oldest first. It also returns when the next one is due,
	// or the zero time if that is beyond DueHorizon. It omits the deadline of a job with an open attempt, because the attempt's
	// outcome decides what happens to the job.
	Due(ctx context.Context, now time.Time, limit int) ([]Due, time.Time, error)
	// Pending iterates over all scheduled retries of jobs and webhook deliveries, whether or not they are due yet.
	Pending(ctx context.Context) iter.Seq2[Due, error]
	// Requeue moves a scheduled retry to the tail of its tenant queue. It returns ErrStale if the retry is no longer scheduled.
	Requeue(ctx context.Context, d Due) (job.Entry, error)
}

// DueHorizon is how far ahead Due searches. Most deadlines are far in the future and are deleted when their jobs end. An unbounded
// search for the next deadline would scan all of those deleted keys.
const DueHorizon = time.Hour

// DueKind is the type of a scheduled event.
type DueKind uint8

const (
	// DueCall is the next attempt of a job.
	DueCall DueKind = 1
	// DueDelivery is the next attempt of a webhook delivery.
	DueDelivery DueKind = 2
	// DueDeadline is the deadline of a waiting job.
	DueDeadline DueKind = 3
)

// Due is a scheduled event: a retry or a deadline.
type Due struct {
	At   int64 // Unix ms
	Kind DueKind
	ID   job.ID
	Lane job.Lane // the tenant queue of the job or delivery
	// Delayed marks a DueCall that is the job's first attempt. Only a Delayer sets it.
	Delayed bool
}

// Upkeep covers a store's maintenance: recovery, expiry, usage statistics and shutdown.
type Upkeep interface {
	// Left iterates over the jobs that have not ended or have a pending webhook delivery. It skips offered jobs. It reads one
	// consistent snapshot and yields each job once. Separate scans of the queues and the retry schedule could miss a job that
	// moves between them.
	Left(ctx context.Context) iter.Seq2[job.ID, error]
	// Interrupted returns the attempts that were open when the previous process ended. They stay open until Retry, Finish or
	// Record closes them.
	Interrupted(ctx context.Context) ([]Interrupted, error)
	// Expire deletes up to limit ended jobs whose State.ExpiresAt has passed, and returns their number. If it returns limit, more
	// may remain. A job is kept for as long as its webhook delivery is pending. Reads hide an expired job even before Expire
	// deletes it.
	Expire(ctx context.Context, now time.Time, limit int) (int, error)
	// Usage returns the store's size and sync lag. It is cheap.
	Usage() Usage
	// Sync makes everything acknowledged so far durable.
	Sync(ctx context.Context) error
	// Close syncs and closes the store. All blocked calls return.
	Close() error
}

// Interrupted is an attempt that was open when the previous process ended.
type Interrupted struct {
	Entry     job.Entry
	Attempt   int
	StartedAt int64 // Unix ms
}

// Usage holds a store's resource use and sync lag.
type Usage struct {
	Bytes int64 // size on disk
	// Memory is the number of bytes that the store has allocated outside the Go heap.
	Memory int64
	// SyncLag is the age of the oldest acknowledged write that is not yet synced to disk.
	SyncLag time.Duration
	// DiskLag is the part of SyncLag that the disk caused. It excludes time during which the process was suspended.
	DiskLag time.Duration
}
