package operations

import (
	"context"
	"log/slog"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Jobs reads the jobs of this node.
type Jobs interface {
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
	List(ctx context.Context, q store.Query) (store.Page, error)
}

// Changes changes the jobs of this node. The errors are faults or those of the store.
type Changes interface {
	Cancel(ctx context.Context, id job.ID) error
	DropWebhook(ctx context.Context, id job.ID) error
	// Delete deletes finished jobs, given with their idempotency keys.
	Delete(ctx context.Context, jobs map[job.ID]job.Key) error
	// FreeKeys frees the idempotency keys that a deletion covers, and that have outlasted their jobs. f may be nil.
	FreeKeys(ctx context.Context, r Request, f Filter, covers func(job.ID) bool) error
}

// Absentees describes the nodes and regions that a request has missed. A name is that of fanout.Missing.String.
type Absentees interface {
	// Nodes returns the nodes that a name stands for.
	Nodes(name string) []fleetstate.NodeName
	// Stopped reports whether they are known not to run, and to apply stored operations when they start.
	Stopped(ctx context.Context, name string) bool
	// Emptied returns the silent nodes and regions that a request does not ask, because their work has moved, although
	// they may return with jobs that it covers.
	Emptied(r Request) []string
	// Foreign returns the nodes of other regions, each with the time in Unix ms before which its jobs may have moved to
	// this region by now, or 0.
	Foreign() map[job.NodeTag]int64
	// Released reports whether a node will not return, because its store was inherited or given up.
	Released(node fleetstate.NodeName) bool
}

// Config configures a Service.
type Config struct {
	Self      fleetstate.NodeName
	Table     *fleetstate.Table
	Peers     *fanout.Peers
	Absentees Absentees
	Jobs      Jobs
	// Copies is nil without replication. Orphan returns a job that has only its copy.
	Copies      Copies
	Orphan      func(ctx context.Context, id job.ID) (job.Snapshot, bool)
	Users       Users
	ParseFilter ParseFilter
	// HasTombstone reports whether another node has deleted its copy of a job.
	HasTombstone func(job.ID) bool
	// Retention is how long an operation is kept: the longest life of a job without execute_before.
	Retention time.Duration
	Logger    *slog.Logger
}

// Service stores operations, and applies them to this node. It is safe for concurrent use.
type Service struct {
	cfg     Config
	changes Changes // owned by Run
	index   index
	due     chan struct{} // capacity 1; wakes Run

	mu sync.Mutex // guards the fields below
	// unswept has the operations that this process has yet to apply, and arrived the jobs from other nodes to check.
	unswept map[string]*entry
	arrived map[job.ID]bool
	// swept is closed when both are empty. Reads wait for that until sweepDeadline.
	swept         chan struct{}
	sweepDeadline time.Time
	// receipts has the nodes that have applied each operation. appliedHere has those that this store has had applied.
	receipts    map[string][]nodeTime
	appliedHere map[string]bool
}

// New returns a Service that follows the table. It changes no job before Run, and the table must not run before New.
func New(c Config) *Service {
	s := &Service{
		cfg: c, due: make(chan struct{}, 1), swept: make(chan struct{}),
		unswept: make(map[string]*entry), arrived: make(map[job.ID]bool),
		receipts: make(map[string][]nodeTime), appliedHere: make(map[string]bool),
	}
	close(s.swept)
	c.Table.Watch(receiptKind, s.addReceipts)
	for id := range s.receipts { // a receipt that a peer sends later may be from another disk
		s.appliedHere[id] = s.hasReceipt(id, c.Self)
	}
	c.Table.Watch(operationKind, s.addOperations)
	return s
}

func (s *Service) addOperations(records []fleetstate.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range records {
		op, err := s.decode(r)
		switch {
		case err != nil:
			s.cfg.Logger.Error("cannot apply a stored operation", "operation", r.Key, "error", err)
		case op.Withdrawn:
			s.index.remove(op.ID)
			delete(s.unswept, op.ID)
		case s.index.get(op.ID) == nil:
			op.cutoff.got(nodeTime{s.cfg.Self, time.Now().UnixMilli()})
			for _, got := range s.receipts[op.ID] {
				op.cutoff.got(got)
			}
			s.index.add(op)
			s.unswept[op.ID] = op
			s.wake()
		}
	}
}

func (s *Service) decode(r fleetstate.Record) (*entry, error) {
	op := &entry{order: r.Time}
	if err := cbor.Unmarshal(r.Value, &op.Operation); err != nil {
		return nil, err
	}
	op.cutoff = newCutoff(op.Operation, s.cfg.Self)
	if op.Request.OnlyRegion && op.Region != s.cfg.Self.Region {
		op.regionTags = tagsOnlyIn(op.Region, op.Clocks)
	}
	if op.Request.Filter == "" {
		return op, nil
	}
	params, err := url.ParseQuery(op.Request.Filter)
	if err != nil {
		return nil, err
	}
	op.filter, err = s.cfg.ParseFilter(params)
	return op, err
}

// tagsOnlyIn returns the tags of a region's nodes, without those that a node of another region has too.
func tagsOnlyIn(region string, nodes []nodeTime) map[job.NodeTag]bool {
	tags := make(map[job.NodeTag]bool)
	for _, t := range nodes {
		tag := job.TagOf(t.Node.ID)
		onlyThere, seen := tags[tag]
		tags[tag] = t.Node.Region == region && (onlyThere || !seen)
	}
	return tags
}

func (s *Service) addReceipts(records []fleetstate.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, record := range records {
		var r receipt
		if cbor.Unmarshal(record.Value, &r) != nil {
			continue // its node then counts as waited for
		}
		s.receipts[r.Operation] = append(s.receipts[r.Operation], r.Got)
		if op := s.index.get(r.Operation); op != nil {
			op.cutoff.got(r.Got)
		}
	}
}

// hasReceipt reports whether a node has applied an operation. The caller holds s.mu.
func (s *Service) hasReceipt(id string, node fleetstate.NodeName) bool {
	return slices.ContainsFunc(s.receipts[id], func(got nodeTime) bool { return got.Node == node })
}

// wake starts a sweep. The caller holds s.mu.
func (s *Service) wake() {
	if chans.Poll(s.swept) {
		s.swept, s.sweepDeadline = make(chan struct{}), time.Now().Add(sweepWait)
	}
	chans.Notify(s.due)
}
