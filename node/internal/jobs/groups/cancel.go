package groups

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// markKind has Mark.key as its key, and Mark.Until in eight bytes as its value.
	markKind fleetstate.Kind = "cancelled group"
	// markFor is how long after a cancellation the new jobs that name the group are cancelled too.
	markFor = time.Hour
	// maxCancellations limits the groups of one user that a node cancels within markFor, because every node keeps the
	// marks in memory.
	maxCancellations = 10_000
	// cancelParallelism is the number of jobs that are cancelled at a time, so that they share a disk sync.
	cancelParallelism = 64
	// sweepPause is the wait after a sweep has failed.
	sweepPause = time.Second
)

// Reach says which jobs a mark cancels. Each includes the earlier ones. Its values are stored and sent to peers.
type Reach uint8

// The reaches.
const (
	Followers     Reach = 1 // the jobs after the group, through all later stages
	Members       Reach = 2 // also its members
	EarlierStages Reach = 3 // also the groups that those run after, in the same way
)

// Mark is the cancellation of a group. Its times are in Unix ms. Nodes exchange it as CBOR.
type Mark struct {
	Group job.GroupHash `cbor:"1,keyasint"`
	Reach Reach         `cbor:"2,keyasint"`
	// Until is the time before which a job must have been accepted to be cancelled.
	Until int64 `cbor:"3,keyasint"`
	// Expires is Until, unless the cancellation has missed a node. That node then finds the mark when it returns.
	Expires int64 `cbor:"4,keyasint"`
}

// key includes the reach, so that a later mark never replaces a wider one.
func (m Mark) key() string { return hex.EncodeToString(append(m.Group[:], byte(m.Reach))) }

// of returns the mark that m leads to for another group of a job's user.
func (m Mark) of(j *job.Job, name string, reach Reach) Mark {
	m.Group, m.Reach = job.HashGroup(j.Request.UserID, name), reach
	return m
}

func markOf(r fleetstate.Record) (m Mark, ok bool) {
	key, err := hex.DecodeString(r.Key)
	if err != nil || len(key) != len(m.Group)+1 || len(r.Value) != 8 {
		return m, false
	}
	until := int64(binary.BigEndian.Uint64(r.Value)) //nolint:gosec // mark has converted it
	return Mark{Group: job.GroupHash(key), Reach: Reach(key[len(m.Group)]), Until: until, Expires: r.Expires}, true
}

// mark adds marks to the replicated table. Of two versions, the one that expires later wins.
func (s *Service) mark(marks ...Mark) {
	var records []fleetstate.Record
	for _, m := range marks {
		if old, found := s.findMark(m.Group, m.Reach); found {
			if m.Until <= old.Until && m.Expires <= old.Expires {
				continue
			}
			m.Until, m.Expires = max(m.Until, old.Until), max(m.Expires, old.Expires)
		}
		records = append(records, fleetstate.Record{
			Kind: markKind, Key: m.key(), Scope: fanout.Fleet, Time: m.Expires, Expires: m.Expires,
			Value: binary.BigEndian.AppendUint64(nil, uint64(max(m.Until, 0))),
		})
	}
	if len(records) > 0 {
		s.Table.Merge(records...)
	}
}

func (s *Service) findMark(group job.GroupHash, reach Reach) (Mark, bool) {
	r, found := s.Table.Get(markKind, Mark{Group: group, Reach: reach}.key())
	if !found {
		return Mark{}, false
	}
	return markOf(r)
}

// marksOf returns the marks of a group.
func (s *Service) marksOf(group job.GroupHash) (marks []Mark) {
	if s.Table.Len(markKind) == 0 {
		return nil
	}
	for reach := Followers; reach <= EarlierStages; reach++ {
		if m, found := s.findMark(group, reach); found {
			marks = append(marks, m)
		}
	}
	return marks
}

// marksOn returns the marks of the groups that a job names.
func (s *Service) marksOn(j *job.Job) (marks []Mark) {
	for _, name := range []string{j.Request.Group, j.Request.After} {
		if name != "" {
			marks = append(marks, s.marksOf(job.HashGroup(j.Request.UserID, name))...)
		}
	}
	return marks
}

// effect reports whether a mark of one of a job's groups cancels it, and returns the marks that must come first.
func (m Mark) effect(j *job.Job) (cancels bool, next []Mark) {
	r := &j.Request
	isMember := r.Group != "" && m.Group == job.HashGroup(r.UserID, r.Group)
	switch {
	case j.CreatedAt >= m.Until, isMember && m.Reach < Members:
		return false, nil
	case !isMember && r.Group != "":
		return true, []Mark{m.of(j, r.Group, Followers)}
	case isMember && r.After != "" && m.Reach == EarlierStages:
		return true, []Mark{m.of(j, r.After, EarlierStages)}
	}
	return true, nil
}

// Cancels reports whether an unfinished job must be cancelled, because one of its groups is. It has then marked the
// stages that follow from the job.
func (s *Service) Cancels(j *job.Job) (cancels bool) {
	for _, m := range s.marksOn(j) {
		hit, next := m.effect(j)
		s.mark(next...)
		cancels = cancels || hit
	}
	return cancels
}

// CancelGroup cancels a group in the fleet. A node that is absent cancels its jobs when it gets the marks. The error is
// a fault.
func (s *Service) CancelGroup(ctx context.Context, ref Ref, reach Reach) (total Applied, err error) {
	if err := s.admitCancellation(ref.Tenant); err != nil {
		return total, err
	}
	ctx = context.WithoutCancel(ctx)
	s.Table.Await(ctx)
	until := time.Now().Add(markFor).UnixMilli()
	first := Mark{Group: ref.Hash, Reach: reach, Until: until, Expires: until}
	sent := map[string]Mark{first.key(): first}
	// A node finds the stages that follow from its own jobs, and other nodes may have more jobs of those.
	for marks := []Mark{first}; len(marks) > 0; {
		var round Applied
		others := chans.Go(func() {
			if s.Peers != nil {
				round = s.Peers.Cancel(ctx, marks)
			}
		})
		own, ownErr := s.Apply(ctx, marks)
		<-others
		round.Add(own)
		total.Add(round)
		err = cmp.Or(err, ownErr)
		marks = nil
		for _, m := range round.Marks {
			if _, old := sent[m.key()]; !old && s.Peers != nil {
				marks = append(marks, m)
			}
			sent[m.key()] = m
		}
	}
	if len(total.Missed) > 0 {
		for _, m := range sent {
			m.Expires = until + s.LongestLife.Milliseconds()
			s.mark(m)
		}
	}
	total.Missed = slices.Compact(slices.Sorted(slices.Values(total.Missed)))
	return total, cmp.Or(err, s.Table.Save(ctx))
}

// admitCancellation counts a cancellation, or returns a fault if its user has made too many.
func (s *Service) admitCancellation(tenant uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	recent := withoutPassed(s.cancellations[tenant])
	if len(recent) >= maxCancellations {
		err := fault.New(fault.Overloaded, "a user may cancel at most %d groups in an hour", maxCancellations)
		err.Limit = &fault.Limit{Reason: "group_cancellations", Limit: maxCancellations, Current: int64(len(recent))}
		err.RetryAfter = time.Until(recent[0])
		return err
	}
	s.cancellations[tenant] = append(recent, time.Now().Add(markFor))
	return nil
}

// forgetCancellations frees the counts of the users who have cancelled no group within markFor.
func (s *Service) forgetCancellations() {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.cancellations, func(_ uint64, ends []time.Time) bool { return len(withoutPassed(ends)) == 0 })
}

func withoutPassed(sorted []time.Time) []time.Time {
	passed, _ := slices.BinarySearchFunc(sorted, time.Now(), time.Time.Compare)
	return sorted[passed:]
}

// Applied is the outcome of Apply at some nodes. Nodes exchange it as CBOR.
type Applied struct {
	Jobs int `cbor:"1,keyasint,omitempty"`
	// Marks includes those of the other stages that the nodes have found.
	Marks []Mark `cbor:"2,keyasint,omitempty"`
	// Missed names the nodes and regions that may still have jobs to cancel.
	Missed []string `cbor:"3,keyasint,omitempty"`
}

// Add adds the outcome at other nodes.
func (a *Applied) Add(other Applied) {
	a.Jobs += other.Jobs
	a.Marks = append(a.Marks, other.Marks...)
	a.Missed = append(a.Missed, other.Missed...)
}

// Apply cancels this node's jobs that marks cover: first those that run after a group, and then the others.
func (s *Service) Apply(ctx context.Context, marks []Mark) (a Applied, err error) {
	var jobs map[job.ID]bool
	a.Marks, jobs, err = s.plan(ctx, marks)
	if len(jobs) > 0 {
		defer s.postponeSweeps(a.Marks)()
	}
	s.mark(a.Marks...)
	if len(jobs) > 0 {
		_ = s.Table.Save(ctx) // on a full disk, the jobs must stop all the same
	}
	for _, follows := range []bool{true, false} {
		var cancels errgroup.Group
		cancels.SetLimit(cancelParallelism)
		for id := range jobs {
			if jobs[id] == follows {
				cancels.Go(func() error { return s.cancelIfUnfinished(ctx, id) })
			}
		}
		err = cmp.Or(err, cancels.Wait())
	}
	a.Jobs = len(jobs)
	if err != nil {
		a.Missed = []string{s.Table.Self().ID}
	}
	return a, err
}

// postponeSweeps keeps the sweeps of marks from repeating an Apply that is still cancelling their jobs. After done,
// they find only the jobs that have come meanwhile.
func (s *Service) postponeSweeps(marks []Mark) (done func()) {
	add := func(n int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, m := range marks {
			s.applying[m.key()] += n
			if s.applying[m.key()] == 0 {
				delete(s.applying, m.key())
			}
		}
		chans.Notify(s.due)
	}
	add(1)
	return func() { add(-1) }
}

// takeUnswept removes and returns the marks whose sweeps are due. The caller must hold mu.
func (s *Service) takeUnswept() (marks []Mark) {
	for key, m := range s.unswept {
		if s.applying[key] == 0 {
			marks = append(marks, m)
			delete(s.unswept, key)
		}
	}
	return marks
}

func (s *Service) cancelIfUnfinished(ctx context.Context, id job.ID) error {
	_, err := s.Cancel(ctx, id)
	if fault.Is(err, fault.Conflict) || store.MovedOn(err) {
		return nil
	}
	return err
}

// plan returns marks with those that follow from them, and the jobs that they cancel here. A job maps to true if it
// runs after a group.
func (s *Service) plan(ctx context.Context, marks []Mark) (all []Mark, jobs map[job.ID]bool, _ error) {
	all, jobs = slices.Clone(marks), make(map[job.ID]bool)
	planned := make(map[Mark]bool)
	for _, m := range marks {
		planned[m] = true
	}
	for i := 0; i < len(all); i++ {
		ids, err := s.candidates(ctx, all[i])
		if err != nil {
			return all, jobs, err
		}
		for _, id := range ids {
			now, err := s.Store.Get(ctx, id)
			if err != nil && !store.MovedOn(err) {
				return all, jobs, err
			}
			if err != nil {
				continue
			}
			cancels, next := all[i].effect(now.Job)
			if cancels && !now.State.Phase().Ended() {
				jobs[id] = now.Job.Request.After != ""
			}
			for _, m := range next {
				if !planned[m] {
					planned[m] = true
					all = append(all, m)
				}
			}
		}
	}
	return all, jobs, nil
}

// candidates returns this node's jobs that a mark may cancel, and the finished followers, which lead to later stages.
func (s *Service) candidates(ctx context.Context, m Mark) ([]job.ID, error) {
	ids, err := s.Store.FollowersOf(ctx, m.Group)
	if err != nil || m.Reach < Members {
		return ids, err
	}
	members, err := s.Store.Members(ctx, m.Group)
	for _, member := range members {
		if !member.Status.Ended() {
			ids = append(ids, member.ID)
		}
	}
	return ids, err
}

// addMarks gets the table's changes.
func (s *Service) addMarks(records []fleetstate.Record) {
	for _, r := range records {
		if m, ok := markOf(r); ok {
			s.sweepLater(m)
		}
	}
}

// sweepFor applies the marks of a job's groups again.
func (s *Service) sweepFor(j *job.Job) {
	for _, m := range s.marksOn(j) {
		s.sweepLater(m)
	}
}

func (s *Service) sweepLater(m Mark) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unswept[m.key()] = m
	chans.Notify(s.due)
}

// sweep applies marks until that succeeds, or ctx ends.
func (s *Service) sweep(ctx context.Context, marks []Mark) {
	for {
		if _, err := s.Apply(ctx, marks); err == nil || !ctxtime.Sleep(ctx, sweepPause) {
			return
		}
	}
}
