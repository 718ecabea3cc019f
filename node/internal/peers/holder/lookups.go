package holder

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// group implements replication.Group.
type group struct{ s *Service }

func (g group) Run(ctx context.Context) { g.s.run(ctx) }

// Lists leaves out a node that has stopped without work. After a takeover, only the order keys of jobs that were left
// still wait for the node.
func (g group) Lists(node string) bool {
	p := g.s.table.placeOf(node)
	if p.Phase == taken {
		return p.OrderedLeft
	}
	return p.Epoch != 0 && (!p.Released || p.Work > 0)
}

func (g group) TakenOver(node string) bool {
	p := g.s.table.placeOf(node)
	return p.Phase == taken && p.Work == 0
}

func (g group) Absent() (nodes []string) {
	members := g.s.node.Cluster.Members()
	for node := range g.s.table.all() {
		listed := slices.ContainsFunc(members, func(m cluster.Member) bool { return m.ID == node })
		if !listed && node != g.s.cfg.Self.ID && g.s.mayHaveCopies(node) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

func (g group) Others(context.Context) ([]cluster.Member, error) {
	return slices.Collect(maps.Values(g.s.known())), nil
}

// CopiesOf asks the holder, because it reports the number only from time to time. It knows only this region.
func (g group) CopiesOf(ctx context.Context, region, node string) (waiting int, takenOver bool) {
	s := g.s
	holder := s.table.placeOf(node).Holder
	if region != s.node.Census.Region || holder.ID == "" {
		return 0, false
	}
	switch {
	case holder.ID == s.cfg.Self.ID:
		s.table.add(s.report(), 0)
	case !s.node.Responds(holder.ID):
		return 0, g.TakenOver(node)
	default:
		_, _ = s.exchange(ctx, holder, s.report()) // after an error, the last report counts
	}
	return s.table.placeOf(node).Work, g.TakenOver(node)
}

// mayHaveCopies reports whether a holder may have jobs of a node that no other node has.
func (s *Service) mayHaveCopies(node string) bool {
	p := s.table.placeOf(node)
	if p.Epoch == 0 || (p.Phase == taken && p.Work == 0) {
		return false
	}
	e := s.node.Census.Member(node)
	return !e.Stopped || e.MayHold(census.Jobs)
}

// isAway reports whether a node cannot answer for its own jobs.
func (s *Service) isAway(node string) bool {
	if node == s.cfg.Self.ID {
		return place{s}.Restoring()
	}
	return !s.node.Responds(node) || s.table.placeOf(node).restoring
}

// ask sends a query about a node to its holder. It fails at once if the holder is known to be absent.
func (s *Service) ask(ctx context.Context, node string, q query) (answer, error) {
	holder := s.table.placeOf(node).Holder
	if c := s.choice(); node == s.cfg.Self.ID && c.Holder != "" {
		holder = c.member()
	}
	if holder.ID == "" || (holder.ID != s.cfg.Self.ID && !s.node.Responds(holder.ID)) {
		return answer{}, replication.ErrNoHolder
	}
	got, err := s.call(ctx, holder, request{Node: node, Find: &q})
	if isRefused(err) || errors.Is(err, errClosed) || errors.Is(err, errors.ErrUnsupported) {
		err = replication.ErrNoHolder
	}
	return got.Answer, err
}

// search returns the latest copy that matches a query among the selected nodes, or store.ErrNotFound. It skips a node
// whose holder is absent too, as a cluster without copies would.
func (s *Service) search(ctx context.Context, q query, selects func(node string) bool) (found replication.Copy, _ error) {
	if s.informed.Err() == nil && !chans.Await(ctx, s.informed.Done()) {
		return found, replication.CopyUnreadable(ctx.Err())
	}
	var failure error
	var foundID job.ID
	for node := range s.table.all() {
		if !selects(node) || (node != s.cfg.Self.ID && !s.mayHaveCopies(node)) {
			continue
		}
		a, err := s.ask(ctx, node, q)
		copies, unreadable := s.replicator.Decode(a.Rows)
		if !errors.Is(err, replication.ErrNoHolder) {
			failure = errors.Join(failure, err, errors.Join(unreadable...))
		}
		for _, c := range copies {
			if id := c.ID(); bytes.Compare(id[:], foundID[:]) > 0 {
				found, foundID = c, id
			}
		}
	}
	switch {
	case !foundID.IsZero():
		return found, nil
	case failure != nil:
		return found, replication.CopyUnreadable(failure)
	}
	return found, store.ErrNotFound
}

func (g group) Get(ctx context.Context, id job.ID, _ bool) (replication.Copy, error) {
	return g.s.search(ctx, query{IDs: []job.ID{id}}, g.s.isAway)
}

func (g group) Find(ctx context.Context, key job.KeyHash) (replication.Copy, error) {
	return g.s.FindKey(ctx, key, g.s.isAway)
}

// FindKey returns the copy that has an idempotency key among those of the selected nodes, or store.ErrNotFound.
func (s *Service) FindKey(ctx context.Context, key job.KeyHash, selects func(node string) bool) (replication.Copy, error) {
	return s.search(ctx, query{Key: replication.KeyName(key)}, selects)
}

// CheckRestored returns a fault if this node has yet to restore a job. A store that continues may lack jobs too,
// after a power cut or a restore from a backup.
func (s *Service) CheckRestored(ctx context.Context, id job.ID) error {
	if !(place{s}).Restoring() && s.replicator.Status().JobsToAdopt == 0 {
		return nil
	}
	isSelf := func(node string) bool { return node == s.cfg.Self.ID }
	_, err := s.search(ctx, query{IDs: []job.ID{id}}, isSelf)
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	return &fault.Error{
		Kind: fault.Unavailable, Detail: "node " + s.cfg.Self.ID + " is restoring job " + id.String(), RetryAfter: retryAfter,
	}
}

func (g group) WereCopied(ctx context.Context, node string, ids []job.ID) ([]bool, error) {
	copied := make([]bool, len(ids))
	if g.s.table.placeOf(node).Epoch == 0 {
		return copied, nil
	}
	a, err := g.s.ask(ctx, node, query{IDs: ids, OnlyStates: true})
	for i, id := range ids {
		copied[i] = slices.Contains(a.Taken, id)
	}
	return copied, err
}

// Reruns returns the reruns that an absent node has made of some jobs, by the ID of the original. known is false if
// the node's holder cannot tell whether there are more.
func (s *Service) Reruns(ctx context.Context, node string, ids []job.ID) (reruns map[job.ID]job.ID, known bool) {
	a, err := s.ask(ctx, node, query{IDs: ids, OnlyStates: true})
	reruns = make(map[job.ID]job.ID)
	for _, row := range a.Rows {
		if state, err := s.replicator.DecodeState(row); err == nil && !state.RedrivenAs.IsZero() {
			reruns[row.ID] = state.RedrivenAs
		}
	}
	return reruns, err == nil && a.Current
}

// FoundNoCopies reports whether this process has asked all members for the copies of an earlier store in vain, or those
// were lost during its restore.
func (s *Service) FoundNoCopies() bool {
	return s.own.lostCopies.Load() || (s.own.askedAll.Load() && !s.own.foundCopies.Load() && !place{s}.Restoring())
}
