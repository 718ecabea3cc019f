package failover

import (
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// watch is what takeoverLoop keeps about another region.
type watch struct {
	next time.Time // of the next look at its copies
	// tidy is set once its outbox is known to be empty. A crash may have interrupted a takeover.
	tidy bool
	// blocked holds what kept jobs from moving. Their copies are read again only once one of these has changed.
	blocked map[needs]scope
}

// takeoverLoop takes over the jobs of lost regions that allow it.
func (s *Service) takeoverLoop(ctx context.Context) {
	watches := make(map[string]watch)
	for range ctxtime.Rounds(ctx, tick) {
		for region, silence := range s.silence() {
			w := watches[region]
			switch {
			case !s.hasValkey():
			case silence < s.Copies.StaleAfter():
				w = watch{tidy: w.tidy || s.Copies.Region(region).EmptyOutbox(ctx) == nil}
			case time.Now().After(w.next) && !s.Records.Retired(region) && s.Ready() == nil:
				pause, err := s.considerTakeover(ctx, region, &w)
				s.logFailure(ctx, err)
				w.next, w.tidy = time.Now().Add(pause), false
			}
			watches[region] = w
		}
	}
}

// considerTakeover takes the jobs of a silent region if they are this region's to take. It returns when to try again.
func (s *Service) considerTakeover(ctx context.Context, region string, w *watch) (pause time.Duration, _ error) {
	nodes, err := s.Copies.Region(region).Members(ctx)
	r := s.Records.of(region)
	if err == nil && r.To == s.Region {
		err = s.Copies.Region(region).EmptyOutbox(ctx)
	}
	if err != nil {
		return time.Second, err
	}
	s.locked(func() { s.noCopies[region] = len(nodes) == 0 })
	leaving := slices.DeleteFunc(slices.Clone(nodes), func(n replication.Member) bool { return scopeOfMode(policyOf(n).Mode) == unresolved })
	if len(leaving) == 0 {
		return repeatInterval, nil
	}
	p, latest := policyOf(leaving[len(leaving)-1]), nodes[len(nodes)-1]
	if wait := max(p.After-latest.Age, p.confirmTime()-latest.Lapsed); wait > 0 {
		return wait, nil
	}
	takenByOther := r.Taken && slices.Contains(s.nearest(), r.To)
	if takenByOther || s.stillBlocked(ctx, w.blocked) {
		return cacheTTL, nil
	}
	if !r.Taken || r.To != s.Region {
		s.exchange(ctx)
		if successorOf(region, p, s.electorate(region), append(s.recent(), s.status())) != s.Region {
			return askTimeout, nil
		}
	}
	t := s.newTakeover(region, func(n replication.Member) scope { return scopeOfMode(policyOf(n).Mode) })
	if err = t.run(ctx, leaving, p.After); err == nil {
		w.blocked = t.blocked
	}
	if len(t.waiting) > 0 && len(t.blocked) == 0 { // the copies are unreadable until a restart with other keys
		return time.Hour, err
	}
	return askTimeout, err
}

func (s *Service) stillBlocked(ctx context.Context, blocked map[needs]scope) bool {
	for n, limit := range blocked {
		if s.obstacle(ctx, n, s.Region, limit) == "" {
			return false
		}
	}
	return len(blocked) > 0
}

// takeover is one attempt to move copies from a lost region to this one.
type takeover struct {
	service *Service
	region  string
	limit   func(replication.Member) scope

	moved   int
	waiting obstacles
	blocked map[needs]scope
}

func (s *Service) newTakeover(region string, limit func(replication.Member) scope) *takeover {
	return &takeover{service: s, region: region, limit: limit, waiting: make(obstacles), blocked: make(map[needs]scope)}
}

// The passes of a takeover. Each can take minutes, so it covers all nodes before the next begins. A running batch needs the results.
const (
	duePass = iota
	workPass
	resultPass
	batchPass
	passes
)

// dueWithin is how soon the work of duePass is due.
const dueWithin = 5 * time.Minute

// run takes the copies of some nodes, unless a peer has vouched for one within silence.
func (t *takeover) run(ctx context.Context, nodes []replication.Member, silence time.Duration) error {
	s, group := t.service, t.service.Copies.Region(t.region)
	s.Records.update(t.region, func(r *record) { r.Taken, r.TakenAt, r.To, r.Done = true, after(r.TakenAt), s.Region, false })
	s.exchange(ctx)
	s.takeovers.Add(1)
	defer s.takeovers.Add(-1)
	var emptied []string // Valkey no longer lists these nodes, so a later takeover could not record them
	for pass := range passes {
		export := replication.Export{Silence: silence, WorkOnly: pass <= workPass}
		if pass == duePass {
			export.DueBy = time.Now().Add(dueWithin)
		}
		for _, node := range nodes {
			limit, waiting := t.limit(node), t.waiting.total()
			export.Moves = func(h store.Handed) bool { return t.moves(ctx, h, pass, limit) }
			moved, unreadable, err := group.TakeOver(ctx, node, export)
			if t.moved += moved; err != nil {
				return err
			}
			if pass == batchPass && unreadable > 0 {
				t.waiting.add(s.Region+" cannot read their copies. Give all regions the same AQUIFER_REPLICATION_KEYS", unreadable)
			}
			if pass == batchPass && t.waiting.total() == waiting {
				emptied = append(emptied, node.ID)
			}
		}
	}
	if err := group.EmptyOutbox(ctx); err != nil {
		return err
	}
	if t.moved > 0 {
		s.Logger.Warn("took over the jobs of a lost region", "region", t.region, "jobs", t.moved, "waiting", t.waiting.total())
	}
	s.locked(func() { s.waiting[t.region] = t.waiting })
	for _, id := range emptied {
		s.Census.Record(census.TakenOver, t.region, id)
	}
	s.Census.Flush(ctx)
	s.Copies.AwaitAdoption(ctx) // once Done is set, filters no longer miss the region
	s.Records.update(t.region, func(r *record) { r.Done = r.Taken && len(t.waiting) == 0 })
	s.exchange(ctx)
	return nil
}

func (t *takeover) moves(ctx context.Context, h store.Handed, pass int, limit scope) bool {
	if isRunningBatch(h) && pass != batchPass {
		return false
	}
	n := needsOfWork(h)
	if n.lostRegion = t.region; isRunningBatch(h) {
		n.target = t.service.RouteTarget(n.route)
	} else if !h.State.Phase().Ended() {
		n.target = h.Job.Request.Target()
	}
	why := t.service.obstacle(ctx, n, t.service.Region, limit)
	if why != "" && pass == batchPass {
		t.waiting.add(why, 1)
		t.blocked[n] = limit
	}
	return why == ""
}

func isRunningBatch(h store.Handed) bool { return h.Job.IsRecord() && !h.Finished() }
