package groups

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// maxParallel is the number of groups that are checked at a time, so that they share requests to the peers.
	maxParallel = 256
	// firstPause and maxPause bound the wait before a group is checked again although nothing has woken it.
	firstPause, maxPause = 10 * time.Millisecond, 500 * time.Millisecond
	// The wait grows by groupPause for each polled group, and by memberPause for each member of the group. Polling thus
	// takes a few percent of a core at any size.
	groupPause, memberPause = time.Millisecond, 50 * time.Microsecond
)

// errHeld means that the followers must not be released yet.
var errHeld = errors.New("the followers are held")

// Run releases followers, applies marks and retains members until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { s.retainInRounds(ctx) })
	var checks errgroup.Group
	checks.SetLimit(maxParallel)
	defer func() { _ = checks.Wait() }() // they return no error
	for chans.Await(ctx, s.due) {
		s.mu.Lock()
		ready, unswept := s.ready, s.takeUnswept()
		s.ready = nil
		s.mu.Unlock()
		if len(unswept) > 0 {
			running.Go(func() { s.sweep(ctx, unswept) })
		}
		for _, g := range ready {
			checks.Go(func() error {
				s.checked(g, s.check(ctx, g))
				return nil
			})
		}
	}
	return nil
}

// wake passes a group to Run, which checks it in one goroutine at a time. The caller must hold mu.
func (s *Service) wake(g *group) {
	g.again = true
	if !g.checking {
		g.checking = true
		s.ready = append(s.ready, g)
		chans.Notify(s.due)
	}
}

// finding is the outcome of a check. Its zero value means that no follower is parked.
type finding struct {
	// awaited has the unfinished members on this node.
	awaited map[job.ID]struct{}
	// held means that the followers wait for something that does not wake the group. members is then its size.
	held    bool
	members int
}

// check releases the parked followers of a group if all its members have ended.
func (s *Service) check(ctx context.Context, g *group) (f finding) {
	s.mu.Lock()
	g.again, g.moved, g.ended = false, false, nil
	waiting := maps.Clone(g.followers)
	s.mu.Unlock()
	maps.DeleteFunc(waiting, func(_ job.ID, at stage) bool { return at == released })

	err := s.readFollowers(ctx, g, waiting)
	if err == nil && len(waiting) > 0 {
		f, err = s.releaseIfEnded(ctx, g, slices.SortedFunc(maps.Keys(waiting), compareIDs))
	}
	expected := errors.Is(err, errHeld) || fault.Is(err, fault.Unavailable) || store.Final(err) || ctx.Err() != nil
	if err != nil && !expected {
		s.failures.Raise(ctx, err)
	}
	f.held = err != nil
	return f
}

func compareIDs(a, b job.ID) int { return bytes.Compare(a[:], b[:]) }

// readFollowers finds the stage of the unread followers, and leaves only the parked ones in waiting.
func (s *Service) readFollowers(ctx context.Context, g *group, waiting map[job.ID]stage) error {
	for id, at := range waiting {
		if at != unread {
			continue
		}
		j, err := s.readFollower(ctx, g, id)
		if err != nil {
			return err
		}
		if j == nil {
			delete(waiting, id)
		}
	}
	return nil
}

// readFollower updates the stage of a follower from the store. It returns the job if that is parked.
func (s *Service) readFollower(ctx context.Context, g *group, id job.ID) (j *job.Job, _ error) {
	now, err := s.Store.Get(ctx, id)
	switch {
	case store.MovedOn(err), err == nil && now.State.Phase().Ended():
		s.withGroup(g.ref.Hash, func(g *group) { delete(g.followers, id) })
	case err != nil:
		return nil, err
	case now.State.Parked():
		s.setStage(g, id, parked)
		j = now.Job
	default:
		s.setStage(g, id, released)
	}
	return j, nil
}

// setStage changes the stage of a follower, unless that has ended or left meanwhile.
func (s *Service) setStage(g *group, id job.ID, at stage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, follows := g.followers[id]; follows {
		g.followers[id] = at
	}
}

func (s *Service) releaseIfEnded(ctx context.Context, g *group, followers []job.ID) (f finding, _ error) {
	s.Table.Await(ctx)
	q := s.retaining(g.ref)
	own := s.Part(ctx, q)
	ended := make([]job.ID, 0, len(own.Members))
	f.awaited = make(map[job.ID]struct{})
	for _, m := range own.Members {
		if m.Status.Ended() {
			ended = append(ended, m.ID)
		} else {
			f.awaited[m.ID] = struct{}{}
		}
	}
	if len(f.awaited) > 0 {
		return f, nil
	}
	v, err := s.settle(ctx, q, s.addPeers(ctx, q, own))
	f.members = len(v.Members)
	switch {
	case err != nil:
		return f, err
	case s.Copies != nil && !s.Copies.ConfirmOutcomes(ctx, ended):
		return f, errHeld // a takeover would run a member again, beside its follower
	case s.Draining(), !s.keepSettled(g, &v):
		return f, errHeld
	}
	for _, id := range followers {
		err = errors.Join(err, s.release(ctx, g, id))
	}
	return f, err
}

// keepSettled keeps a search for the followers' first attempts. It returns false if a member has moved meanwhile.
func (s *Service) keepSettled(g *group, v *View) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g.moved {
		return false
	}
	g.settled, g.releasedAt = v, time.Now()
	return true
}

// release unparks a follower, unless a mark cancels it.
func (s *Service) release(ctx context.Context, g *group, id job.ID) error {
	j, err := s.readFollower(ctx, g, id)
	switch {
	case j == nil:
		return err
	case s.Cancels(j):
		_, err = s.Cancel(ctx, id)
	case j.Request.ExecuteAfter > time.Now().UnixMilli():
		err = s.Store.Reschedule(ctx, id, j.Request.ExecuteAfter)
		s.Scheduler.Wake(time.UnixMilli(j.Request.ExecuteAfter))
	default:
		err = s.Scheduler.Unpark(ctx, j)
	}
	if err == nil {
		s.setStage(g, id, released)
	}
	return err
}

// checked decides when a group is checked next.
func (s *Service) checked(g *group, f finding) {
	s.mu.Lock()
	defer s.mu.Unlock()
	hadAwaited := len(f.awaited) > 0
	for _, id := range g.ended {
		delete(f.awaited, id)
	}
	pause := g.pause
	g.checking, g.awaited, g.ended, g.pause = false, f.awaited, nil, 0
	s.stopTimer(g)
	switch {
	case g.again, hadAwaited && len(g.awaited) == 0:
		s.wake(g)
	case f.held:
		g.pause = backoff.Next(pause, firstPause, maxPause)
		s.polled++
		wait := g.pause + time.Duration(s.polled)*groupPause + time.Duration(f.members)*memberPause
		g.timer = time.AfterFunc(wait, func() { s.withGroup(g.ref.Hash, s.wake) })
	}
	s.dropIfUnused(g)
}

// stopTimer ends the polling of a group. The caller must hold mu.
func (s *Service) stopTimer(g *group) {
	if g.timer != nil {
		g.timer.Stop()
		g.timer = nil
		s.polled--
	}
}
