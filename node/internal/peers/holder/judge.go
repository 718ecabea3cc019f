package holder

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
)

// watch is what a holder's surveys have shown since a ward's last renewal.
type watch struct {
	renewedAt int64     // ward.renewedAt
	probedAt  time.Time // the start of the latest survey
	// mayHaveRun means that a probe was not refused, or that there was a gap. The ward may then have worked through a
	// partition, and a later refusal proves nothing.
	mayHaveRun bool
	// dead means that the ward cannot be running its copied jobs.
	dead bool
}

// awaitsJudgement reports whether a ward's lapse may still need any step.
func (s *Service) awaitsJudgement(w *ward) bool {
	r := w.record.Load()
	isLatest := s.table.placeOf(w.id).Epoch <= r.Epoch
	isEmpty := r.Work+r.Finished == 0 && !s.companionsHold(w.id)
	switch {
	case !isLatest:
		return r.Phase != taken || r.Work == 0
	case r.Phase == taken:
		return false
	}
	return !r.released() || !isEmpty
}

func (s *Service) companionsHold(ward string) bool {
	return slices.ContainsFunc(s.companions, func(c Companion) bool { return c.Held(ward) > 0 })
}

// judge takes the next step for a ward that has missed a renewal.
func (s *Service) judge(ctx context.Context, running *sync.WaitGroup, w *ward, v *survey) {
	r, latest, e := w.record.Load(), s.table.placeOf(w.id), s.node.Census.Member(w.id)
	start := func(scope scope, silence time.Duration) {
		if _, busy := s.takeovers.LoadOrStore(w.id, nil); !busy {
			running.Go(func() {
				defer s.takeovers.Delete(w.id)
				s.takeOverAll(ctx, w.id, takeoverRequest{Scope: scope, silence: silence})
			})
		}
	}
	dead, wait := s.observe(w, v), max(s.takeoverTime(), time.Duration(w.takeover.Load()))
	switch {
	case s.node.Draining() || !s.awaitsJudgement(w):
	case r.Phase == beingTaken: // the ward may have dropped jobs that are only here
		start(sharedWork, 0)
	case latest.Epoch > r.Epoch:
		if s.mustTakeFromFormer(r, latest) {
			start(sharedWork, 0)
		} else if latest.Complete || r.Phase == taken {
			s.drop(ctx, w, r.Epoch, (*change).forget)
		}
	case w.age() < s.replicator.StaleAfter():
	case errors.Is(v.errs[w.id], errors.ErrUnsupported): // it runs its jobs without copies, as after a rollback
		s.drop(ctx, w, r.Epoch, (*change).forget)
	case v.errs[w.id] == nil && !hasLeft(e):
	case e.Has(census.Forgotten): // while this node was away
		start(sharedWork, 0)
	case e.Has(census.Released): // another node has its store
		start(onlyFinished, 0)
	case w.age() < wait:
	case r.released() && r.Work == 0 && e.Stopped && !e.MayHold(census.Jobs) && !s.companionsHold(w.id):
		s.drop(ctx, w, r.Epoch, (*change).clear) // it has given everything to its peers
	case dead && w.heard.Load() && !s.node.Cluster.Gossips(w.id):
		start(sharedWork, wait)
	}
}

// mustTakeFromFormer reports whether a former holder has jobs that no other node has: the ward has started on an empty
// disk while this node was away, or has died before its next holder had everything.
func (s *Service) mustTakeFromFormer(r *record, latest placement) bool {
	neverHad := latest.Since > r.Epoch
	diedEarly := latest.Phase == taken && !latest.Complete
	return r.Phase == notTaken && (neverHad || diedEarly)
}

// observe records a survey's probe of a ward, and returns watch.dead.
func (s *Service) observe(w *ward, v *survey) bool {
	renewedAt := w.renewedAt.Load()
	seen := watch{renewedAt: renewedAt, probedAt: time.Unix(0, renewedAt)}
	if last := w.watch.Load(); last != nil && last.renewedAt == renewedAt {
		seen = *last
	}
	lapsedAt := time.Unix(0, renewedAt).Add(s.replicator.StaleAfter())
	if v.began.After(lapsedAt) {
		gap := v.began.Sub(seen.probedAt) > s.replicator.StaleAfter()+s.lately()
		seen.mayHaveRun = seen.mayHaveRun || gap || !isRefused(v.errs[w.id])
		absent := v.errs[w.id] != nil && !v.seen[w.id]
		seen.dead = absent && (!seen.mayHaveRun || v.hasMajority())
	}
	seen.probedAt = v.began
	w.watch.Store(&seen)
	return seen.dead
}

// isCurrent is answer.Current. A ward that is only cut off from a majority changes no job that a redrive would need.
func (s *Service) isCurrent(node string) bool {
	w := s.store.ward(node)
	if w == nil || !w.heard.Load() {
		return false
	}
	r, seen := w.record.Load(), w.watch.Load()
	dead := seen != nil && seen.renewedAt == w.renewedAt.Load() && seen.dead
	return r.InSync && !r.Partial && (dead || r.released() || w.age() < s.replicator.StaleAfter())
}

// drop removes the copies of an epoch, unless the ward has renewed its lease meanwhile.
func (s *Service) drop(ctx context.Context, w *ward, epoch int64, remove func(*change)) {
	for _, c := range s.companions {
		if c.Held(w.id) > 0 && c.Drop(ctx, w.id) != nil {
			return // the next survey tries again
		}
	}
	_ = s.store.change(ctx, w.id, func(c *change) error { // likewise
		if c.Epoch == epoch && (c.Token == "" || w.age() >= s.replicator.StaleAfter()) {
			remove(c)
		}
		return nil
	})
}
