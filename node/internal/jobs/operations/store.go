package operations

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
)

// The limits of the stored operations, which every node has in memory.
const (
	maxOperations = 100_000
	// maxForUser limits those that name one user, and those that name none.
	maxForUser = 10_000
	// maxFiltersForUser is lower, because each job of the user is compared with each filter.
	maxFiltersForUser = 1000
	maxRequestBytes   = 16 << 10
)

// repeatTime is how long a deletion of one job, or the drop of its webhook, also stands for its repeats. The job may
// change, so a later one is a new operation.
const repeatTime = time.Minute

// Outcome is what became of a request that has missed some nodes.
type Outcome struct {
	// ID is that of the stored operation. It is empty if none was needed, or no node could store it.
	ID string
	// Stopped has the missed nodes and regions that are known to be stopped.
	Stopped map[string]bool
	// MayStillRun is set if a node was missed, unless each applies the operation before it starts or shows a job.
	MayStillRun bool
}

// Now returns the time to give to Store for a request that begins now. Any node of the fleet can be given it.
func (s *Service) Now() time.Time { return s.cfg.Table.Now() }

// localTime converts a past time from Now to this node's clock.
func (s *Service) localTime(t time.Time) time.Time { return time.Now().Add(-max(s.Now().Sub(t), 0)) }

// CutoffAt returns the Cutoff for a time from Now, which may be that of another node, and a margin after it.
func (s *Service) CutoffAt(t time.Time, margin time.Duration) Cutoff {
	at := s.localTime(t).Add(margin)
	return newCutoff(Operation{At: at.UnixMilli(), Clocks: s.clocksAt(at)}, s.cfg.Self)
}

func (s *Service) clocksAt(local time.Time) (all []nodeTime) {
	for node, t := range s.cfg.Table.Clocks(local) {
		all = append(all, nodeTime{node, t.UnixMilli()})
	}
	return all
}

// Store stores a request that began at a time, unless it has reached every node that may have its jobs. missed names
// the nodes and regions that it has asked in vain. Store returns once the others have the operation, or have failed to
// respond.
func (s *Service) Store(ctx context.Context, r Request, began time.Time, missed []string) Outcome {
	awaited := append(s.cfg.Absentees.Emptied(r), missed...)
	if len(awaited) == 0 {
		return Outcome{}
	}
	ctx = context.WithoutCancel(ctx)
	// Jobs have their times in milliseconds. Those of the request's first one are earlier, and no later job gets it.
	at := s.localTime(began).Truncate(time.Millisecond).Add(time.Millisecond)
	ctxtime.Sleep(ctx, time.Until(at))
	o := Outcome{ID: s.put(r, at, awaited)}
	var probing sync.WaitGroup
	probing.Go(func() { o.Stopped = s.stopped(ctx, missed) })
	var copyErr error
	probing.Go(func() { copyErr = s.writeCopy(ctx, o.ID) })
	lacking, err := s.cfg.Table.Confirmed(ctx, fanout.Fleet, s.cfg.Peers)
	probing.Wait()
	atNoPeer := len(lacking) >= len(s.cfg.Peers.LeftOut(fanout.Node))
	if err != nil && atNoPeer {
		o.ID = "" // it is in effect, but on no disk
	}
	switch {
	case len(missed) == 0:
	case o.ID == "":
		o.MayStillRun = true
	case copyErr != nil && atNoPeer && slices.Contains(missed, s.cfg.Self.ID):
		o.MayStillRun = true // the copies of this node's jobs would outlast its disk, but the operation would not
	default:
		o.MayStillRun = s.mayRunWithout(ctx, missed, fanout.Names(lacking), o.Stopped)
	}
	return o
}

// mayRunWithout reports whether a node may run without an operation: one that its request has missed, or one that lacks
// it and may take the jobs over.
func (s *Service) mayRunWithout(ctx context.Context, missed, lacking []string, stopped map[string]bool) bool {
	asked := append(s.cfg.Peers.LeftOut(fanout.Node), s.cfg.Self.ID)
	for _, name := range missed {
		confirmed := slices.Contains(asked, name) && !slices.Contains(lacking, name)
		if !confirmed && !stopped[name] {
			return true
		}
	}
	others := slices.DeleteFunc(lacking, func(name string) bool { return stopped[name] })
	return len(s.stopped(ctx, others)) < len(others)
}

// StoreForUnreached is Store for a request about one job, which does not know whom it has missed. absent has names that
// the census may lack. The Outcome has only its ID.
func (s *Service) StoreForUnreached(ctx context.Context, r Request, absent []string) Outcome {
	if op := s.repeatedBy(r); op != nil {
		return Outcome{ID: op.ID}
	}
	began := s.Now()
	unreached, _ := s.cfg.Table.Confirmed(ctx, fanout.Fleet, s.cfg.Peers) // Store saves again
	return Outcome{ID: s.Store(ctx, r, began, append(fanout.Names(unreached), absent...)).ID}
}

// repeatedBy returns the operation that a request about one job only repeats, or nil. Its client repeats it until the
// job's node is back.
func (s *Service) repeatedBy(r Request) *entry {
	if r.Job.IsZero() {
		return nil
	}
	for _, op := range s.index.under(keyOf(r)) {
		recent := time.Since(time.UnixMilli(op.cutoff.Local())) < repeatTime
		if op.Request == r && (r.Action == Cancel || recent) {
			return op
		}
	}
	return nil
}

// stopped returns those of some nodes and regions that are known to be stopped.
func (s *Service) stopped(ctx context.Context, names []string) map[string]bool {
	found := make([]bool, len(names))
	var probing sync.WaitGroup
	for i, name := range names {
		probing.Go(func() { found[i] = s.cfg.Absentees.Stopped(ctx, name) })
	}
	probing.Wait()
	stopped := make(map[string]bool)
	for i, name := range names {
		if found[i] {
			stopped[name] = true
		}
	}
	return stopped
}

// put adds an operation to the table, and returns its ID, or "" if there is no room.
func (s *Service) put(r Request, at time.Time, missed []string) string {
	if op := s.repeatedBy(r); op != nil {
		return op.ID
	}
	if !s.hasRoomFor(r) {
		s.cfg.Logger.Warn("could not store an operation, because it is too long or too many are stored", "action", r.Action)
		return ""
	}
	var id [8]byte
	_, _ = rand.Read(id[:]) // it never fails
	op := Operation{
		ID: hex.EncodeToString(id[:]), Request: r, Region: s.cfg.Self.Region, Clocks: s.clocksAt(at),
		At: at.UnixMilli(), Expires: at.Add(s.cfg.Retention).UnixMilli(),
	}
	if r.OnlyRegion {
		op.Foreign = s.cfg.Absentees.Foreign()
	}
	for _, name := range missed {
		op.Missed = append(op.Missed, s.cfg.Absentees.Nodes(name)...)
	}
	s.cfg.Table.Put(op.record())
	s.cfg.Logger.Info("stored an operation for absent nodes", "operation", op.ID, "action", r.Action, "missed", missed)
	return op.ID
}

func (s *Service) hasRoomFor(r Request) bool {
	return len(r.User)+len(r.Host)+len(r.Filter) <= maxRequestBytes &&
		s.index.size.Load() < maxOperations &&
		s.index.countOf(r.User) < maxForUser &&
		len(s.index.under(keyOf(r))) < maxFiltersForUser
}

func (op Operation) record() fleetstate.Record {
	value, _ := cbor.Marshal(op) // numbers and texts always encode
	return fleetstate.Record{Kind: operationKind, Key: op.ID, Scope: fanout.Fleet, Expires: op.Expires, Value: value}
}

// Listed is an operation in a list.
type Listed struct {
	Operation
	// WaitsFor has the IDs of the missed nodes that have not applied it yet.
	WaitsFor []string
}

// List returns the operations that are in effect, newest first.
func (s *Service) List(ctx context.Context) (all []Listed) {
	s.cfg.Table.Await(ctx)
	ops, now := s.index.all(), time.Now().UnixMilli()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, op := range slices.Backward(ops) {
		if op.Expires <= now {
			continue
		}
		listed := Listed{Operation: op.Operation}
		for _, node := range op.Missed {
			if !s.hasReceipt(op.ID, node) && !s.cfg.Absentees.Released(node) {
				listed.WaitsFor = append(listed.WaitsFor, node.ID)
			}
		}
		slices.Sort(listed.WaitsFor)
		listed.WaitsFor = slices.Compact(listed.WaitsFor)
		all = append(all, listed)
	}
	return all
}

// Withdraw ends an operation, but undoes nothing. It returns the nodes and regions that may still apply it, because
// they may have it and lack the withdrawal. A repeat has the same result. The errors are faults.
func (s *Service) Withdraw(ctx context.Context, id string) (missing []string, _ error) {
	s.cfg.Table.Await(ctx)
	r, found := s.cfg.Table.Get(operationKind, id)
	var op Operation
	if !found || cbor.Unmarshal(r.Value, &op) != nil {
		return nil, fault.New(fault.NotFound, "operation not found")
	}
	if !op.Withdrawn {
		s.cfg.Table.Put(Operation{ID: id, Expires: op.Expires, Withdrawn: true}.record())
	}
	_ = s.writeCopy(ctx, id) // it logs a failure
	lacking, err := s.cfg.Table.Confirmed(ctx, fanout.Fleet, s.cfg.Peers)
	return fanout.Names(lacking), err
}
