package replication

import (
	"context"
	"errors"
	"iter"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Place keeps this node's copies. Valkey and package holder implement it. Its methods may be called concurrently.
type Place interface {
	// Name is for messages, as in "valkey is unavailable".
	Name() string
	// Renew takes or renews the node's lease. It returns ErrNoHolder, ErrInUse, ErrSuperseded or ErrOtherCluster if
	// that is the reason of a failure.
	Renew(ctx context.Context, l Lease) (Renewal, error)
	// Release lets the next process take the lease at once.
	Release(ctx context.Context, l Lease) error
	// Write applies a batch, and returns an outcome for each write. confirmed is false if the batch is not as durable
	// as configured. The error is ErrNoLease if the lease must be renewed first, and may be ErrNoHolder.
	Write(ctx context.Context, b Batch) (outcomes []Outcome, confirmed bool, err error)
	// Inbox calls handle with each page of the copies that the node has yet to adopt, those with work left first. A
	// copy leaves the inbox when the node writes it.
	Inbox(ctx context.Context, handle func([]Copy) error) error
	// Restoring reports whether the place may have jobs of this node that its store lacks.
	Restoring() bool
	// Held iterates over the pages of the node's other copies.
	Held(ctx context.Context) iter.Seq2[[]job.ID, error]
	// Taken iterates over the pages of the node's taken list: the jobs that other nodes have taken over.
	Taken(ctx context.Context) iter.Seq2[[]Version, error]
	// ClearTaken removes entries from that list, unless their versions have changed.
	ClearTaken(ctx context.Context, entries []Version) error
	// Left reports whether a job was taken by a node that never sees an outcome which this node writes.
	Left(ctx context.Context, id job.ID) (bool, error)
}

// sharedPlace is a Place to which all nodes write. It knows every idempotency key, and the latest version of every job.
// Its room is memory, so it keeps little beyond a job's minimum retention. It may lose its taken lists.
type sharedPlace interface {
	// gave moves the copies of jobs that a peer now has to that peer's inbox, unless the peer has claimed them.
	gave(ctx context.Context, peer string, jobs []Version) error
	// original describes the job that opClaim has reported.
	original(ctx context.Context, id job.ID) (store.Holder, error)
	// hasRegions reports whether Place.Left can be true.
	hasRegions() bool
}

// Group reads and takes over the copies of other nodes. It may work while the Place does not. Its methods may be
// called concurrently.
type Group interface {
	// Run takes over dead nodes until ctx ends.
	Run(ctx context.Context)
	// TakeOver takes over a node at once, and returns the number of its jobs with work left. all includes those that
	// would otherwise wait for their own machine. Its errors are faults: NotFound if the node has no copies, and
	// Conflict if it runs.
	TakeOver(ctx context.Context, node string, all bool) (int, error)
	// Lists reports whether a node has yet to be taken over, and TakenOver whether that is known to have happened.
	Lists(node string) bool
	TakenOver(node string) bool
	// Absent returns the listed nodes that are not members.
	Absent() []string
	// Others returns the other nodes that may have a later version of a job than its copy.
	Others(ctx context.Context) ([]cluster.Member, error)
	// CopiesOf returns how many copies with work left a node has, and whether other nodes have taken over all that it
	// had. It returns zero values if it cannot tell.
	CopiesOf(ctx context.Context, region, node string) (waiting int, takenOver bool)
	// Get and Find return a copy by its job's ID or idempotency key, without its payload, or store.ErrNotFound. They
	// may skip a job that a running node has. With orphan, Get must do so.
	Get(ctx context.Context, id job.ID, orphan bool) (Copy, error)
	Find(ctx context.Context, key job.KeyHash) (Copy, error)
	// WereCopied reports for each job of a former node whether it has a copy, or is on that node's taken list.
	WereCopied(ctx context.Context, node string, ids []job.ID) ([]bool, error)
}

// The errors of a Place.
var (
	// ErrNoHolder means that no running process has the node's copies, so none can take its jobs over.
	ErrNoHolder = errors.New("no other member can hold copies at present")
	ErrNoLease  = errors.New("the lease must be renewed first")
	// ErrInUse means that an earlier process still has the lease, and ErrSuperseded that a later one has taken it.
	ErrInUse      = errors.New("another process has the node's ID")
	ErrSuperseded = errors.New("a later process has the node's ID")
	// ErrOtherCluster is ErrInUse for a process with other settings.
	ErrOtherCluster = errors.New("stop that node if this one replaces it, or else give each fleet its own " +
		"AQUIFER_FLEET_NAME, and each cluster of one fleet its own AQUIFER_REPLICATION_GROUP")
)

// Lease describes the process that renews or releases a lease.
type Lease struct {
	// Token identifies the process, and Predecessor the previous one on the same store.
	Token       string `cbor:"1,keyasint"`
	Predecessor string `cbor:"2,keyasint,omitzero"`
	// LastRenewal is Renewal.Now of the previous renewal, or 0.
	LastRenewal int64 `cbor:"3,keyasint,omitzero"`
	// Checkpoints is kept for a process on an empty disk, unless it is "".
	Checkpoints string `cbor:"4,keyasint,omitzero"`
	// InSync means that the place has the current state of every job, apart from the last few milliseconds.
	InSync bool `cbor:"5,keyasint,omitzero"`
	// Loaded holds the checkpoints that the store had at the start. Only the first renewal at a place needs it.
	Loaded string `cbor:"6,keyasint,omitzero"`
}

// Continues reports whether the process has the store that wrote some checkpoints, and no older state of that store.
func (l Lease) Continues(written string) bool {
	loaded, wanted := checkpoints{list: parseCheckpoints(l.Loaded)}, parseCheckpoints(written)
	if len(wanted) == 0 {
		return false
	}
	last := wanted[len(wanted)-1]
	i := loaded.index(last.Process)
	return i >= 0 && loaded.list[i].Epoch >= last.Epoch
}

// Renewal is the result of a renewal. Its times are in Unix ms, on the clock of the place.
type Renewal struct {
	Now int64 `cbor:"1,keyasint"`
	// Fresh means that the place had no lease of this process. Checkpoints is then that of the previous lease.
	Fresh       bool   `cbor:"2,keyasint,omitzero"`
	Checkpoints string `cbor:"3,keyasint,omitzero"`
	// Counters holds the latest Batch.Counter of the inserter and of the updater.
	Counters [2]int64 `cbor:"4,keyasint"`
	// Inbox and Taken are the sizes of the node's inbox and of its taken list.
	Inbox int `cbor:"5,keyasint,omitzero"`
	Taken int `cbor:"6,keyasint,omitzero"`
	// Full means that new copies are rejected.
	Full bool `cbor:"7,keyasint,omitzero"`
	// Continued means that this process has the same store as the previous one, and Intact that the previous one has
	// also released its lease in sync. Only a holder knows either.
	Continued bool `cbor:"8,keyasint,omitzero"`
	Intact    bool `cbor:"9,keyasint,omitzero"`

	// Only Valkey sets the other fields.

	wanted      bool // a new process waits for the lease
	unconfirmed bool // too few of Valkey's replicas have the renewal
	mayEvict    error
	renewedAt   map[string]int64 // by node ID
	// hasRecords means that the group has records of idempotency keys. No store has those of goneKeepers, and with
	// lacksRecords this node's store lacks its own.
	hasRecords, lacksRecords bool
	goneKeepers              []string
}

// Batch is a list of writes, in which no job occurs twice.
type Batch struct {
	Token string `cbor:"1,keyasint"`
	// Writer sends its batches one at a time. After is the counter of its last confirmed batch, and Counter is higher
	// than that of any earlier one.
	Writer  Writer  `cbor:"2,keyasint"`
	After   int64   `cbor:"3,keyasint"`
	Counter int64   `cbor:"4,keyasint"`
	Writes  []Write `cbor:"5,keyasint"`
}

// Writer names a sequence of batches.
type Writer uint8

// The writers. The first two are indexes of Renewal.Counters.
const (
	Inserter Writer = iota
	Updater
	bequest // of a superseded process; it needs no lease
)

// Op is an operation on a copy.
type Op string

// The operations.
const (
	OpAdd     Op = "add"     // creates the copy of a new job
	OpSet     Op = "set"     // replaces the state
	OpPut     Op = "put"     // writes the whole copy
	OpDelete  Op = "delete"  // deletes a copy that is not in the inbox
	OpDiscard Op = "discard" // deletes any copy of this node
	OpCheck   Op = "check"   // reports whether the copy exists

	// opClaim is OpAdd, unless a job outside the local store has the idempotency key. Only a shared place gets it.
	opClaim Op = "claim"
)

// The values of Write.Keep for a job that has work left.
const (
	KeepQueued     = 0
	KeepDelivering = -1
)

// Write is one operation on a copy.
type Write struct {
	Op    Op     `cbor:"1,keyasint"`
	ID    job.ID `cbor:"2,keyasint"`
	Moves int    `cbor:"3,keyasint,omitzero"`
	// Keep is the time until the copy of a finished job expires, in ms.
	Keep int64 `cbor:"4,keyasint,omitzero"`
	// Key is KeyName of the idempotency key, or empty if the job has none.
	Key string `cbor:"5,keyasint,omitzero"`
	// For OpSet, Job is empty unless it has changed, and any Payload means that the copy must already have one. An OpPut
	// without Job leaves only the record of an idempotency key.
	Job     []byte `cbor:"6,keyasint,omitempty"`
	State   []byte `cbor:"7,keyasint,omitempty"`
	Payload []byte `cbor:"8,keyasint,omitempty"`

	order   string // the hash of the order key in 32 digits, and then the job's number; empty if the job has none
	history history
}

// Size returns the bytes of the copy's parts.
func (w Write) Size() int { return len(w.Job) + len(w.State) + len(w.Payload) }

// Outcome is the result of a Write. That of opClaim may also be the ID of the job that has the idempotency key.
type Outcome string

// The outcomes.
const (
	OutcomeOK      Outcome = "ok"
	OutcomeMissing Outcome = "missing" // the place needs the whole copy
	OutcomeFull    Outcome = "full"    // it has no room for a new copy
	OutcomeForeign Outcome = "foreign" // another node has the job, or this node has yet to adopt the copy

	outcomeUnclaimed Outcome = "unclaimed" // the key of the write's claim is not known to be free
	outcomeApart     Outcome = "apart"     // a script cannot reach that key
)

// Version is a job with a value of job.Job.Moves.
type Version struct {
	ID    job.ID `cbor:"1,keyasint"`
	Moves int    `cbor:"2,keyasint"`
}

// Row is a copy in its stored form.
type Row struct {
	ID      job.ID `cbor:"1,keyasint"`
	Moves   int    `cbor:"2,keyasint,omitzero"`
	Job     []byte `cbor:"3,keyasint,omitempty"`
	State   []byte `cbor:"4,keyasint"`
	Payload []byte `cbor:"5,keyasint,omitempty"`
}
