// Package groups runs a job after the members of a group, and cancels groups.
//
// A group has no record of its own. It is the jobs of one user that name it, on whichever nodes they are, so no code
// that places or moves jobs needs to know about it. A follower is a job with job.Request.After. It is parked in the
// store, like a job behind its order key, and its node releases it (release.go). These invariants hold:
//
//   - A follower is released only after a search of the fleet has found no unfinished member (view.go). The release is
//     a write of its own, so a crash before it only repeats the search.
//   - A node cancels no job of a group before it has the marks that cancel the later stages, and a search returns the
//     marks with the members (cancel.go). A cancelled member therefore releases no follower.
//   - A follower's node extends the retention of the members for as long as the follower is unfinished (retain.go).
//
// A node keeps a small record for each group that it waits for. The record costs nothing until a member ends, unless
// the unfinished members are on other nodes, which it polls.
//
// A follower waits while a node that may have jobs of its user is down, until that node returns or is taken over. A
// node that may only be cut off delays all groups of its region, by default for a minute. A silent region delays only
// the groups that were seen to have members there.
//
// Members may take half of the store beyond their minimum retention. If they take more, those of the larger groups
// expire. If the results cannot be read for an attempt, it sends nothing, uses no retry, and has the error
// group_unavailable.
//
// The search runs when a follower is accepted, and once its node's own members have ended. The follower stores what the first
// search has found. Apart from the cases above, it waits for a silent member or region only while a search finds fewer jobs than
// an earlier one did.
package groups

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/ordering"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/resultbody"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Ref names a group without its text. Nodes exchange it as CBOR.
type Ref struct {
	Hash job.GroupHash `cbor:"1,keyasint"`
	// Tenant is job.Key.Tenant of the group's user.
	Tenant uint64 `cbor:"2,keyasint"`
}

// RefOf returns the reference to a user's group.
func RefOf(user, name string) Ref {
	return Ref{Hash: job.HashGroup(user, name), Tenant: job.Key{Scope: job.ScopeUser, UserID: user}.Tenant()}
}

// Peers reaches all other nodes of the fleet.
type Peers interface {
	// Search returns the sum of their Service.Part.
	Search(ctx context.Context, q Query) View
	// WriteResults is Service.WriteResults for members that Search has returned.
	WriteResults(ctx context.Context, group Ref, members []Member, w io.Writer) error
	// Cancel returns the sum of their Service.Apply.
	Cancel(ctx context.Context, marks []Mark) Applied
}

// Config configures a Service. The fields from Peers on may be set until Run.
type Config struct {
	Store     store.Grouper
	Scheduler ordering.Scheduler
	Table     *fleetstate.Table
	// Cancel is cancellation.Canceller.Cancel.
	Cancel func(ctx context.Context, id job.ID) (job.Snapshot, error)
	// Draining reports whether the node is shutting down. Followers then stay parked.
	Draining func() bool
	// Incomplete reports whether the store may lack jobs of a group that the node is about to get.
	Incomplete func(job.GroupHash) bool
	// Bodies has the large results of Store, and may be nil. Files takes the large results of a group.
	Bodies *resultbody.Source
	Files  *tempfile.Dir
	// QueuedTTL is how long a follower without execute_before may wait after the deadlines of the members.
	QueuedTTL time.Duration
	// MinRetention is the shortest time for which the node keeps a finished job.
	MinRetention time.Duration
	// StoreLimit returns the size limit of the store in bytes, or 0 if it has none.
	StoreLimit func() int64
	// LongestLife is how long a job without execute_before can stay unfinished.
	LongestLife time.Duration
	Logger      *slog.Logger

	// Peers is nil on a single node.
	Peers Peers
	// Copies is nil without replication.
	Copies interface {
		ConfirmOutcomes(ctx context.Context, ended []job.ID) bool
		MarkChanged(ids []job.ID)
	}
}

// Service is a node's part in the groups. It is safe for concurrent use. The methods that report what has happened to a
// job allow a nil Service.
type Service struct {
	Config
	failures *ratelog.Alarm
	due      chan struct{} // holds a token after ready or unswept has grown

	mu     sync.Mutex // guards the fields below, and every group
	groups map[job.GroupHash]*group
	ready  []*group // those that wait for a check
	polled int      // the groups with a timer

	leases map[job.GroupHash]lease
	leased int64 // the sum of their bytes

	unswept  map[string]Mark // the marks that this node has yet to apply, by their keys
	applying map[string]int  // counts the running calls of Apply for each key
	// cancellations has, by tenant, when the hour of each group that this node has cancelled ends, in that order.
	cancellations map[uint64][]time.Time
}

// group is the record of a group that has followers or watchers on this node.
type group struct {
	ref       Ref
	followers map[job.ID]stage
	known     job.KnownMembers
	census    *census // may be nil

	// awaited has the unfinished members that the latest check has found here. The next check follows their end.
	awaited map[job.ID]struct{}
	// ended has the members that have ended since the running check began.
	ended    []job.ID
	checking bool // the group is ready, or check is running
	again    bool // the group was woken since check began
	moved    bool // a member has arrived or left since check began

	timer *time.Timer
	pause time.Duration // of timer; 0 unless the latest check has found no way to be woken

	// settled is the search that has released the followers at releasedAt. It is dropped when a member changes.
	settled    *View
	releasedAt time.Time

	watchers int           // counts the calls of Watch and Prepare
	changed  chan struct{} // closed when a member changes; nil unless a watcher waits
}

// stage says how far an unfinished follower has come.
type stage uint8

const (
	unread stage = iota // no check has read it, so it may be in any state
	parked
	released
)

// New returns a Service that follows the table. It changes no job before Run, and the table must not run before New.
func New(c Config) *Service {
	s := &Service{
		Config: c, failures: ratelog.NewAlarm(c.Logger, "cannot update the jobs of a group"),
		due: make(chan struct{}, 1), groups: make(map[job.GroupHash]*group),
		unswept: make(map[string]Mark), applying: make(map[string]int),
		cancellations: make(map[uint64][]time.Time), leases: make(map[job.GroupHash]lease),
	}
	c.Table.Watch(markKind, s.addMarks)
	return s
}

// recoverTimeout keeps a disk that takes no writes from stopping the start.
const recoverTimeout = 10 * time.Second

// Recover reads the followers of the previous process, and keeps their members on this node from expiring. It must
// finish before the store deletes expired jobs.
func (s *Service) Recover(ctx context.Context) error {
	for id, err := range s.Store.Followers(ctx) {
		var now job.Snapshot
		if err == nil {
			now, err = s.Store.Get(ctx, id)
		}
		if err == nil {
			s.follow(now.Job)
		} else if !store.MovedOn(err) {
			return err
		}
	}
	retaining, cancel := context.WithTimeout(ctx, recoverTimeout)
	defer cancel()
	for _, ref := range s.awaitedGroups() {
		if _, err := s.members(retaining, s.retaining(ref)); err != nil && retaining.Err() == nil {
			return err
		}
	}
	return ctx.Err()
}

// Accepted must be called once a new job that names a group is stored. It reports whether it has cancelled the job,
// because the group is cancelled.
func (s *Service) Accepted(ctx context.Context, j *job.Job) (cancelled bool) {
	s.memberChanged(j, func(g *group) { g.census = nil })
	s.follow(j)
	if !s.Cancels(j) {
		return false
	}
	_, err := s.Cancel(ctx, j.ID)
	if err != nil {
		s.sweepFor(j)
	}
	return err == nil
}

// Arrived must be called after a job, finished or not, has come from another node. It does not block.
func (s *Service) Arrived(j *job.Job) {
	if s != nil && j.Request.NamesGroup() {
		s.memberChanged(j, s.memberMoved)
		s.follow(j)
		s.sweepFor(j)
	}
}

// Left must be called after a job has gone to another node. It does not block.
func (s *Service) Left(j *job.Job) {
	if s != nil && j.Request.NamesGroup() {
		s.memberChanged(j, s.memberMoved)
		s.unfollow(j)
	}
}

func (s *Service) memberMoved(g *group) {
	g.moved, g.census = true, nil
	s.wake(g)
}

// Finished must be called after the store has ended a job. It does not block.
func (s *Service) Finished(j *job.Job) {
	if s == nil || !j.Request.NamesGroup() {
		return
	}
	s.unfollow(j)
	s.memberChanged(j, func(g *group) {
		if g.census != nil {
			g.census.latestEnded = max(g.census.latestEnded, j.Deadline)
		}
		if g.checking {
			g.ended = append(g.ended, j.ID)
			return
		}
		delete(g.awaited, j.ID)
		if len(g.awaited) == 0 {
			s.wake(g)
		}
	})
}

// memberChanged wakes the watchers of a job's group, and calls then with mu held. It does nothing for a group without
// a record.
func (s *Service) memberChanged(j *job.Job, then func(*group)) {
	if j.Request.Group == "" {
		return
	}
	s.withGroup(job.HashGroup(j.Request.UserID, j.Request.Group), func(g *group) {
		g.settled = nil
		if g.changed != nil {
			close(g.changed)
			g.changed = nil
		}
		then(g)
	})
}

// withGroup calls use with mu held, if the group has a record.
func (s *Service) withGroup(hash job.GroupHash, use func(*group)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.groups[hash]; g != nil {
		use(g)
	}
}

// follow adds a job to the record of the group that it runs after, if any.
func (s *Service) follow(j *job.Job) {
	if j.Request.After == "" {
		return
	}
	ref := RefOf(j.Request.UserID, j.Request.After)
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.record(ref)
	g.followers[j.ID] = unread
	if j.Awaits != nil {
		g.known = addKnown(g.known, *j.Awaits)
	}
	s.wake(g)
}

func (s *Service) unfollow(j *job.Job) {
	if j.Request.After == "" {
		return
	}
	s.withGroup(job.HashGroup(j.Request.UserID, j.Request.After), func(g *group) {
		delete(g.followers, j.ID)
		s.dropIfUnused(g)
	})
}

// record returns the record of a group, which it creates if necessary. The caller must hold mu.
func (s *Service) record(ref Ref) *group {
	g := s.groups[ref.Hash]
	if g == nil {
		g = &group{ref: ref, followers: make(map[job.ID]stage)}
		s.groups[ref.Hash] = g
	}
	return g
}

// dropIfUnused deletes a record that nothing needs. The caller must hold mu.
func (s *Service) dropIfUnused(g *group) {
	if len(g.followers) == 0 && g.watchers == 0 && !g.checking {
		s.stopTimer(g)
		delete(s.groups, g.ref.Hash)
	}
}

// awaitedGroups returns the groups that have followers on this node.
func (s *Service) awaitedGroups() (refs []Ref) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.groups {
		if len(g.followers) > 0 {
			refs = append(refs, g.ref)
		}
	}
	return refs
}

// MostlyParked reports whether an unfinished job has waited for its group for most of the time since the given one.
func (s *Service) MostlyParked(j *job.Job, since time.Time) (mostly bool) {
	if s == nil || j.Request.After == "" {
		return false
	}
	s.withGroup(job.HashGroup(j.Request.UserID, j.Request.After), func(g *group) {
		mostly = g.followers[j.ID] != released || g.releasedAt.Sub(since) > time.Since(g.releasedAt)
	})
	return mostly
}
