package sessions

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

const (
	tick = time.Second
	// A serving node pauses between two passes for idlePause, or for idleFactor times the duration of one that has moved nothing.
	idlePause  = 15 * time.Second
	idleFactor = 500
	// passTime is how long a pass starts new transcripts. Those that sessions have released meanwhile then come first.
	passTime        = time.Second
	announceTimeout = 500 * time.Millisecond
	sendTimeout     = 10 * time.Second
	// finalPasses is how many passes in a row may move nothing before a stopping node leaves the rest on its disk.
	finalPasses = 3
)

// Run moves transcripts to their homes, or out of a drained region, until ctx ends. endSessions gracefully ends the node's current
// sessions, and returns when it has.
func (s *Service) Run(ctx context.Context, endSessions func(context.Context)) error {
	var ending errgroup.Group
	ending.SetLimit(1)
	var listing sync.WaitGroup
	defer listing.Wait()
	listing.Go(func() { s.keepDirectory(ctx) })
	var next time.Time
	for range ctxtime.Rounds(ctx, tick) {
		s.members.refresh(s.Members.Departures())
		s.regions.refresh(nil)
		s.toMembers.refresh(nil)
		s.toRegions.refresh(nil)
		drained := s.Regions.DrainedTo() != ""
		if !drained {
			s.left.Store(-1)
		}
		if !s.Moves || s.stopping.Load() || s.Members.Settled() != nil || !drained && time.Now().Before(next) {
			continue
		}
		p, err := s.pass(ctx)
		if p.moved == 0 && !p.inDoubt {
			next = time.Now().Add(max(idlePause, idleFactor*p.listTime))
		}
		if !drained || err != nil {
			continue
		}
		s.left.Store(int64(p.left))
		if s.refused.Store(p.left > 0 && !p.hasReceivers); p.left > 0 && p.hasReceivers {
			ending.TryGo(func() error { endSessions(ctx); return nil })
		}
	}
	return ending.Wait()
}

// DrainProgress returns how many transcripts a drained region's node has left, or -1 if it has yet to count them, and whether no
// node takes them.
func (s *Service) DrainProgress() (left int, refused bool) {
	return int(s.left.Load()), s.refused.Load()
}

// Stop hands off each transcript once its sessions have ended. closed signals that all have. The result is closed when nothing more
// can move, and at the latest when ctx ends.
func (s *Service) Stop(ctx context.Context, closed <-chan struct{}) <-chan struct{} {
	s.stopping.Store(true)
	ctx, done := context.WithCancel(ctx)
	go func() {
		defer done()
		if s.Moves {
			s.empty(ctx, closed)
		}
	}()
	return ctx.Done()
}

func (s *Service) empty(ctx context.Context, closed <-chan struct{}) {
	var moved, left int
	for fruitless := 0; fruitless < finalPasses && ctx.Err() == nil; {
		final := chans.Poll(closed)
		p, err := s.pass(ctx)
		if err == nil {
			moved, left = moved+p.moved, p.left
		}
		switch {
		case final && err == nil && left == 0:
			s.announceEmptied(ctx)
			fruitless = finalPasses
		case p.moved > 0, p.merging:
			fruitless = 0
		case final:
			fruitless++
		default:
			select {
			case <-closed:
			case <-time.After(max(movePoll, p.listTime)):
			}
		}
	}
	if moved+left > 0 {
		s.Logger.Info("transcripts handed over", "handed", moved, "left", left)
	}
}

// announceEmptied is best effort. Without it, the new sessions whose home is this node wait as for a dead one.
func (s *Service) announceEmptied(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	exchange.AskAll(s.Members, func(id string) (searchMessage, error) {
		return exchange.Send(ctx, s.Members, id, searchPath, searchMessage{Emptied: s.NodeID})
	})
}
