package holder

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A takeover revokes the lease, and adopts the work, the companions' data and the finished jobs, in that order.
// Rebalancing then moves them to their owners. Each page holds the ward's lock, so a renewal ends the takeover
// between two pages. The ward then drops the jobs on its taken list, and adopts the copies that are left.

// stepTime is how long a holder works for one request of an operator's takeover.
const stepTime = 3 * time.Second

// errRunning means that the ward has renewed its lease.
var errRunning = errors.New("the node is running")

// errNoCopies means that the ward's last holder has nothing of it. That holder has lost its disk, or has dropped the
// copies because the ward ran without replication.
var errNoCopies = errors.New("the holder has no copies of the node")

// scope selects the copies of a takeover. Its values are sent to peers.
type scope uint8

const (
	// sharedWork leaves the jobs for an address of the ward's own machine, which mean something else on this one.
	sharedWork scope = iota
	allJobs
	// onlyFinished deletes the copies with work left.
	onlyFinished
)

type takeoverRequest struct {
	Scope scope `cbor:"1,keyasint,omitzero"`
	// From is the result of the previous step, or zero.
	From takeoverProgress `cbor:"2,keyasint,omitzero"`
	// silence is how long the lease must have lapsed.
	silence time.Duration
}

// takeoverProgress is the position of a takeover.
type takeoverProgress struct {
	List        listing `cbor:"1,keyasint,omitzero"` // zero before the start
	After       job.ID  `cbor:"2,keyasint,omitzero"`
	Moved       int     `cbor:"3,keyasint,omitzero"`
	OrderedLeft bool    `cbor:"4,keyasint,omitzero"`
	Done        bool    `cbor:"5,keyasint,omitzero"`
}

// takeover is one run of the steps for a ward.
type takeover struct {
	*Service
	takeoverProgress
	ward   string
	scope  scope
	silent map[string]bool // the peers that have not responded
}

// takeOverAll runs an automatic takeover to its end.
func (s *Service) takeOverAll(ctx context.Context, node string, q takeoverRequest) {
	_, err := s.takeOver(ctx, node, q, func() bool { return true })
	if err == nil || ctx.Err() != nil {
		return
	}
	defer ctxtime.Sleep(ctx, s.replicator.Interval()) // the survey that the failure has woken would retry at once
	if errors.Is(err, errRunning) {
		return
	}
	if _, ok := s.failureLog.Allow(time.Minute); ok {
		s.cfg.Logger.Warn("a takeover has failed and will be retried", "node", node, "error", err)
	}
}

// serveTakeover runs a step of an operator's takeover. The first waits for a few renewals, to see that the ward is gone.
func (s *Service) serveTakeover(ctx context.Context, node string, q takeoverRequest) (takeoverProgress, error) {
	if !s.store.isOpen() {
		return takeoverProgress{}, errClosed
	}
	w := s.store.ward(node)
	if w == nil {
		return takeoverProgress{}, errNoCopies
	}
	if q.From.List == 0 && w.record.Load().Token != "" {
		q.silence = s.replicator.StaleAfter()
		ctxtime.Sleep(ctx, q.silence-w.age())
	}
	began := time.Now()
	return s.takeOver(ctx, node, q, func() bool { return time.Since(began) < stepTime })
}

// takeOver continues a takeover for as long as more returns true.
func (s *Service) takeOver(ctx context.Context, node string, q takeoverRequest, more func() bool) (takeoverProgress, error) {
	t := takeover{Service: s, takeoverProgress: q.From, ward: node, scope: q.Scope, silent: map[string]bool{}}
	t.silent[node] = !s.node.Responds(node)
	defer chans.Notify(s.wake)
	if t.List == 0 {
		if err := t.begin(ctx, q.silence); err != nil {
			return t.takeoverProgress, err
		}
	}
	for !t.Done && more() {
		if err := t.step(ctx); err != nil {
			return t.takeoverProgress, err
		}
	}
	return t.takeoverProgress, nil
}

func (t *takeover) begin(ctx context.Context, silence time.Duration) error {
	defer chans.Notify(t.wake) // the other members must know, in case the ward returns while this node is away
	t.List = allWork
	return t.store.change(ctx, t.ward, func(c *change) error {
		if c.Epoch == 0 || (c.Token != "" && c.ward.age() < silence) {
			return errRunning
		}
		c.Token, c.Phase, c.EndedAt, c.durable = "", beingTaken, c.now, true
		return nil
	})
}

// step adopts one page, and then begins the next list or ends the takeover if that page was the last.
func (t *takeover) step(ctx context.Context) error {
	var next job.ID
	err := t.store.lock(ctx, t.ward, func(db *database, w *ward) error {
		if w.record.Load().Phase == notTaken {
			return errRunning
		}
		p, err := readPage(db, w, t.List, t.After)
		if err != nil {
			return err
		}
		next = p.Next
		return t.adopt(ctx, db, w, p.Rows)
	})
	switch {
	case err != nil:
		return err
	case !next.IsZero():
		t.After = next
		return nil
	case t.List == allFinished:
		return t.finish(ctx)
	}
	for _, c := range t.companions {
		if err := t.takeOverCompanion(ctx, c); err != nil {
			return err
		}
	}
	t.List, t.After = allFinished, job.ID{}
	return nil
}

func (t *takeover) takeOverCompanion(ctx context.Context, c Companion) error {
	if t.node.Responds(t.ward) && t.table.placeOf(t.ward).Holder.ID != t.cfg.Self.ID {
		return c.Drop(ctx, t.ward) // the ward runs on another disk, and the companion asks it what that has
	}
	return c.TakeOver(ctx, t.ward)
}

// adopt stores a page of copies, and deletes them. The caller must hold the ward's lock.
func (t *takeover) adopt(ctx context.Context, db *database, w *ward, rows []replication.Row) error {
	copies, unreadable := t.replicator.Decode(rows)
	for _, err := range unreadable { // such a copy stays, so the ward does not count as taken over
		t.cfg.Logger.Error("cannot take over a job", "node", t.ward, "error", err)
	}
	sameMachine := isLoopbackURL(w.record.Load().Address) && isLoopbackURL(t.cfg.Self.Address)
	copies = slices.DeleteFunc(copies, func(c replication.Copy) bool {
		stays := t.List == allWork && t.scope == sharedWork && !sameMachine && t.node.StaysLocal(c.Handed)
		t.OrderedLeft = t.OrderedLeft || (stays && c.Job.Request.Ordered() && c.Line() == job.Calls)
		return stays
	})
	if len(copies) == 0 {
		return nil
	}
	if t.List == allFinished || t.scope != onlyFinished {
		mark := func(work []replication.Copy) error {
			return t.store.changeLocked(db, w, func(c *change) error { return c.markAll(work) })
		}
		moved, err := t.replicator.AdoptFor(ctx, copies, t.silent, mark)
		if err != nil {
			return err
		}
		t.Moved += moved
	}
	return t.store.changeLocked(db, w, func(c *change) error { return c.removeAll(copies) })
}

// markAll puts the copies with work left on the taken list, and gives them their new versions.
func (c *change) markAll(copies []replication.Copy) error {
	for _, copied := range copies {
		e, err := c.entry(copied.Job.ID)
		if err == nil && e != nil && !e.finished() {
			copied.Job.Moves, err = c.markTaken(copied.Job.ID, e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *change) removeAll(copies []replication.Copy) error {
	for _, copied := range copies {
		e, err := c.entry(copied.ID())
		if err == nil && e != nil {
			err = c.remove(copied.ID(), e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *takeover) finish(ctx context.Context) error {
	var left int
	err := t.store.change(ctx, t.ward, func(c *change) error {
		if c.Phase == notTaken {
			return errRunning
		}
		c.Phase, c.OrderedLeft, c.durable, left = taken, t.OrderedLeft, true, c.Work
		return nil
	})
	if err != nil {
		return err
	}
	t.Done = true
	t.table.add(t.report(), 0)
	t.cfg.Logger.Warn("took over the jobs of a node whose lease has lapsed", "node", t.ward, "jobs", t.Moved, "left", left)
	return nil
}

// TakeOver has the node's holder take it over.
func (g group) TakeOver(ctx context.Context, node string, all bool) (int, error) {
	s := g.s
	if !chans.Await(ctx, s.surveyed) {
		return 0, fault.Wrap(fault.Unavailable, ctx.Err(), "the node does not know which members hold copies yet")
	}
	p := s.table.placeOf(node)
	switch {
	case node == s.cfg.Self.ID || s.responds(ctx, node):
		return 0, replication.IsRunning(node)
	case p.Epoch == 0:
		return 0, fault.New(fault.NotFound, "no member has copies of node %q", node)
	}
	var q takeoverRequest
	if all {
		q.Scope = allJobs
	}
	for !q.From.Done {
		got, err := s.call(ctx, p.Holder, request{Node: node, TakeOver: &q})
		switch {
		case errors.Is(err, errRunning):
			return q.From.Moved, replication.IsRunning(node)
		case errors.Is(err, errNoCopies):
			return q.From.Moved, fault.New(fault.NotFound, "node %q no longer has copies at its holder %s; "+
				"start it again with its data, or give up its jobs with `aquifer cluster forget %s`",
				node, p.Holder.ID, display.ShellWord(node))
		case err != nil:
			return q.From.Moved, fault.Wrap(fault.Unavailable, err,
				"the takeover did not finish at node "+p.Holder.ID+", which has the copies and must be running")
		}
		q.From = got.Progress
	}
	if p.Holder.ID != s.cfg.Self.ID {
		_, _ = s.exchange(ctx, p.Holder, s.report()) // the holder's own survey follows
	}
	if left := s.table.placeOf(node).Work; !all && left > 0 && q.From.Moved == 0 {
		return 0, fault.New(fault.Conflict, "the remaining jobs of node %q (%d) are for an address on its own machine; "+
			"start it again, or add --all to run them at node %s", node, left, p.Holder.ID)
	}
	return q.From.Moved, nil
}

// TakeOverBeforeForget takes over what a responding holder has of a node that an operator gives up. The holder would
// do so by itself, but only after the node's chats had begun again as lost.
func (s *Service) TakeOverBeforeForget(ctx context.Context, node string) (tookOver bool, _ error) {
	p := s.table.placeOf(node)
	if p.Epoch == 0 || p.Phase == taken || (p.Holder.ID != s.cfg.Self.ID && !s.node.Responds(p.Holder.ID)) {
		return false, nil
	}
	_, err := group{s}.TakeOver(ctx, node, false)
	if fault.Is(err, fault.NotFound) {
		return false, nil
	}
	return err == nil, err
}

// responds reports whether a node runs now, with or without copies.
func (s *Service) responds(ctx context.Context, node string) bool {
	m, ok := s.known()[node]
	if !ok {
		m = cluster.Member{ID: node, Address: s.node.Census.Member(node).Address}
	}
	if m.Address == "" {
		return false
	}
	_, err := s.exchange(ctx, m, s.report())
	return err == nil || errors.Is(err, errors.ErrUnsupported)
}
