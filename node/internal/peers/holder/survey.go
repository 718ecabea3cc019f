package holder

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
)

const (
	// quietInterval is the time between two surveys while all leases are renewed. A member also surveys the others when
	// its own report changes, so this only repairs a missed one.
	quietInterval = 30 * time.Second
	// memberWait is how long the first survey of a node without a holder waits for a reliable member list.
	memberWait = 3 * time.Second
	// reportWait is how long lookups wait for the reports of that survey.
	reportWait = 250 * time.Millisecond
	// restoreWait is the longest that a restore keeps a node from being ready. It may lack the room to finish.
	restoreWait = 5 * time.Minute
)

// survey is the result of asking all known members.
type survey struct {
	began time.Time
	// settled means that the member list was reliable.
	settled bool
	// responding holds the other members that have sent a report, and errs the errors of the rest.
	responding map[string]cluster.Member
	errs       map[string]error
	candidates []candidate
	// holderRoom is the room of this node's holder, if that has responded.
	holderRoom int64
	// seen holds the nodes that a responding member has seen lately.
	seen map[string]bool
	// voters counts this node and the members that may run. silent lists those that may be cut off from this node,
	// and could take it over.
	voters int
	silent []string
	// absent counts those that may hold copies, and have not responded.
	absent int
	// safe means that no other node can have taken jobs of this one that it has yet to drop.
	safe bool
}

// candidate is a member that can take this node as a ward.
type candidate struct {
	cluster.Member
	wards int // the other running ones
	room  int64
}

func (v *survey) hasMajority() bool { return 2*(len(v.responding)+1) > v.voters }

func (v *survey) outvoted() bool { return 2*len(v.silent) > v.voters }

// lately is how long an exchange with a member counts. A node in doubt surveys twice in that time, even if others hang.
func (s *Service) lately() time.Duration { return 2 * (callTimeout + s.replicator.Interval()) }

// keepSurveying surveys the members whenever something may have changed, and acts on the result, until ctx ends.
func (s *Service) keepSurveying(ctx context.Context, running *sync.WaitGroup) {
	if s.choice().Holder == "" {
		limited, cancel := context.WithTimeout(ctx, memberWait)
		s.node.Cluster.AwaitMembers(limited)
		cancel()
	}
	defer time.AfterFunc(reportWait, s.markInformed).Stop()
	var last *survey
	var listed []cluster.Member
	var wards []wardReport
	for woken := true; ctx.Err() == nil; {
		members, own := s.node.Cluster.Members(), s.ownWards()
		changed := !slices.EqualFunc(members, listed, sameAddress) || !slices.EqualFunc(own, wards, sameState)
		if woken || changed || s.inDoubt(last) || time.Since(last.began) >= quietInterval {
			listed, wards = members, own
			last = s.surveyAndAct(ctx, running, last)
		}
		pause := s.replicator.Interval()
		if !last.settled && time.Since(s.fence.startedAt) < memberWait {
			pause /= 10
		}
		select {
		case <-s.wake:
			woken = true
		case <-time.After(pause):
			woken = false
		case <-ctx.Done():
		}
	}
}

func sameAddress(a, b cluster.Member) bool { return a.ID == b.ID && a.Address == b.Address }

// sameState ignores the number of a running ward's copies.
func sameState(a, b wardReport) bool {
	if a.Phase == notTaken && !a.Released {
		a.Work = b.Work
	}
	return a == b
}

// inDoubt reports whether this node or one of its wards has missed a renewal, and that still matters.
func (s *Service) inDoubt(last *survey) bool {
	late := s.replicator.StaleAfter() / 2
	if !last.settled || time.Since(s.replicator.CheckedAt()) > late {
		return true
	}
	return slices.ContainsFunc(s.store.all(), func(w *ward) bool { return w.age() > late && s.awaitsJudgement(w) })
}

func (s *Service) surveyAndAct(ctx context.Context, running *sync.WaitGroup, previous *survey) *survey {
	s.saveOwn()
	v := s.survey(ctx)
	if ctx.Err() != nil {
		return v
	}
	s.updateFence(v)
	if s.reconsider(v) {
		s.replicator.Refresh(ctx)
	}
	if v.settled {
		s.own.settled.Store(true)
	}
	if v.settled && v.absent == 0 {
		s.own.askedAll.Store(true)
	}
	s.table.add(s.report(), 0)
	if previous == nil {
		close(s.surveyed)
		s.markInformed()
	}
	chans.Notify(s.fence.wake)
	for _, w := range s.store.all() {
		s.judge(ctx, running, w, v)
	}
	return v
}

// known returns the other nodes that may run, by ID.
func (s *Service) known() map[string]cluster.Member {
	all := make(map[string]cluster.Member)
	add := func(id, address string) {
		if id != "" && id != s.cfg.Self.ID {
			all[id] = cluster.Member{ID: id, Address: address}
		}
	}
	for _, w := range s.store.all() {
		if s.awaitsJudgement(w) {
			add(w.id, w.record.Load().Address)
		}
	}
	add(s.choice().Holder, s.choice().Address)
	for _, e := range s.node.Census.OfCluster() {
		if _, has := all[e.ID]; e.Address != "" && (has || !hasLeft(e)) {
			add(e.ID, e.Address)
		}
	}
	for _, m := range s.node.Cluster.Members() {
		add(m.ID, m.Address)
	}
	return all
}

// hasLeft reports whether a node has stopped cleanly, or its work has gone to others.
func hasLeft(e census.Entry) bool { return e.Stopped || e.Has(census.TakenOver|census.Released) }

// survey exchanges reports with all known members.
func (s *Service) survey(ctx context.Context) *survey {
	v := &survey{
		began: time.Now(), settled: s.node.Cluster.Settled() == nil, voters: 1,
		responding: make(map[string]cluster.Member), errs: make(map[string]error), seen: make(map[string]bool),
	}
	members, own := slices.Collect(maps.Values(s.known())), s.report()
	s.table.add(own, 0)
	reports, errs := make([]*report, len(members)), make([]error, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		asking.Go(func() { reports[i], errs[i] = s.exchange(ctx, m, own) })
	}
	asking.Wait()
	for i, m := range members {
		if errs[i] == nil {
			v.addReport(m, reports[i], own)
		} else {
			s.addFailure(v, m.ID, errs[i])
		}
	}
	slices.Sort(v.silent)
	s.table.keep(func(id string) bool {
		_, responds := v.responding[id]
		return id == s.cfg.Self.ID || responds || v.errs[id] != nil || s.node.Census.Member(id).ID != ""
	})
	return v
}

// exchange sends this node's report to a member, and records the member's.
func (s *Service) exchange(ctx context.Context, m cluster.Member, own *report) (*report, error) {
	got, err := s.call(liveness.WithKind(ctx, liveness.Probe), m, request{Report: own})
	switch {
	case err != nil:
		return nil, err
	case got.Report == nil || got.Report.From != m.ID:
		return nil, errors.New("the response is not that of member " + m.ID)
	}
	s.record(got.Report)
	return got.Report, nil
}

func (v *survey) addReport(m cluster.Member, r, own *report) {
	v.voters++
	v.responding[m.ID] = m
	if m.ID == own.Choice.Holder {
		v.holderRoom = r.Room
	}
	for _, id := range r.Sees {
		v.seen[id] = true
	}
	c := candidate{Member: m, room: r.Room}
	for _, w := range r.Wards {
		if w.Holder == m.ID && w.Node != own.From && w.Phase == notTaken && !w.Released {
			c.wards++
		}
	}
	if r.Accepts {
		v.candidates = append(v.candidates, c)
	}
}

func (s *Service) addFailure(v *survey, id string, err error) {
	v.errs[id] = err
	e := s.node.Census.Member(id)
	if hasLeft(e) || s.table.placeOf(id).Phase == taken {
		return
	}
	v.voters++
	keepsNone := errors.Is(err, errors.ErrUnsupported) || (e.StartedAt != 0 && !e.Protocol.Has(protocol.Table))
	if keepsNone {
		return
	}
	v.absent++
	if !isRefused(err) {
		v.silent = append(v.silent, id)
	}
}

// record adds a member's report to the table, and returns whether that member has been away.
func (s *Service) record(r *report) (returned bool) {
	for _, w := range r.Wards {
		if w.Node == s.cfg.Self.ID && w.Epoch < s.fence.startedAt.UnixMilli() {
			s.own.foundCopies.Store(true)
		}
	}
	return s.table.add(r, s.lately())
}

// receive records the report in a member's request.
func (s *Service) receive(r *report) {
	returned, mine := s.record(r), s.choice()
	if r.From == mine.Holder && !s.replicator.Checked() {
		s.replicator.Hurry()
	}
	superseded := false
	if w := s.store.ward(r.From); w != nil {
		superseded = r.Choice.Epoch > w.record.Load().Epoch && r.Choice.Holder != s.cfg.Self.ID && returned
	}
	if superseded || (returned && (mine.Holder == "" || s.Fenced())) {
		chans.Notify(s.wake)
	}
}

func (s *Service) report() *report {
	r := &report{
		From: s.cfg.Self.ID, Address: s.cfg.Self.Address, Choice: s.choice(), Restoring: place{s}.Restoring(),
		Closed: !s.store.isOpen(), At: time.Now().UnixNano(), Wards: s.ownWards(), Room: s.store.room.Load(),
	}
	for i := range r.Wards {
		r.Wards[i].At = r.At
	}
	r.Accepts = !r.Closed && !s.node.Draining() && !s.store.isFull()
	s.table.describe(r, s.lately(), s.node.Responds)
	return r
}

// ownWards returns the reports of this node's wards, ordered by ID.
func (s *Service) ownWards() (all []wardReport) {
	for _, w := range s.store.all() {
		r := w.record.Load()
		all = append(all, wardReport{
			Node: w.id, Holder: s.cfg.Self.ID, HolderAddress: s.cfg.Self.Address, Epoch: r.Epoch, Since: r.Since,
			Work: r.Work, Phase: r.Phase, Released: r.released(), OrderedLeft: r.OrderedLeft, Complete: r.Complete,
			Marked: r.Marks > 0, Generation: r.Generation,
		})
	}
	slices.SortFunc(all, func(a, b wardReport) int { return strings.Compare(a.Node, b.Node) })
	return all
}

// Ready backs GET /ready. A node is not ready while it restores from its holder, or a rolling replacement of machines
// would go on to the only one that has those jobs.
func (s *Service) Ready() error {
	if err := s.Surveyed(); err != nil {
		return err
	}
	c, settled := s.choice(), s.node.Cluster.Settled() == nil // otherwise the cluster gives the reason
	switch {
	case !(place{s}).Restoring() || !settled || time.Since(s.fence.startedAt) > restoreWait:
	case c.Holder == "":
		chans.Notify(s.wake) // the member list has settled since the last survey
		return unsurveyed()
	case s.holderAnswers():
		return fault.New(fault.Unavailable, "the node is restoring its jobs from %s", c.Holder)
	}
	return nil
}

// Surveyed implements Roster.
func (s *Service) Surveyed() error {
	if !chans.Poll(s.surveyed) {
		return unsurveyed()
	}
	return nil
}

func unsurveyed() error {
	return fault.New(fault.Unavailable, "the node does not know which members hold copies yet")
}

// HolderOf implements Roster.
func (s *Service) HolderOf(node string) (Choice, bool) {
	p := s.table.placeOf(node)
	return Choice{Member: p.Holder, Epoch: p.Epoch}, p.Epoch != 0
}
