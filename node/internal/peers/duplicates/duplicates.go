// Package duplicates keeps a returning node from running the jobs that its peers have accepted again in its absence.
//
// The node asks its peers about each recovered job before the job starts. If a peer has a job with the same idempotency key and
// request, its twin, the local job yields: it is suspended until the twin ends, and then ends with the twin's result. Nothing is
// deleted or stored meanwhile, so a job whose twin disappears still runs, and the next process simply asks again.
//
// One scan checks the whole backlog in the background. A job that gets a permit before the scan ends is checked on its own.
//
// So is every job with an order key, because the node accepts those while a member that may have their twins is absent.
// The twin of such a held job may have come to the node itself, where it takes the idempotency key.
package duplicates

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// joinWait is how long after the start recovered jobs wait for the member list.
	joinWait = 5 * time.Second
	// patience is how long a job yields to a twin that no peer reports any more. The twin's node may be restarting.
	patience     = 30 * time.Second
	pollInterval = 500 * time.Millisecond
	pageJobs     = 256
)

// Config configures a Service.
type Config struct {
	SelfID string
	Store  store.Store
	Peers  Peers
	// NonHolders returns a function that reports whether a member has no job of a key's tenant.
	NonHolders func(job.Key) func(id string) bool
	// Responds reports whether a member is known to respond now.
	Responds func(id string) bool
	// Reaches reports whether the network leads to a target.
	Reaches func(ctx context.Context, target string) bool
	// Suspend is queue.Queue.SetSuspended.
	Suspend func(lane job.Lane, id job.ID, suspend bool)
	// Finish ends a job if it is waiting. payload is the whole body of a truncated result, or nil.
	Finish func(ctx context.Context, id job.ID, end job.End, payload []byte) error
	// CancelLocal cancels a job of this node, but not its twin.
	CancelLocal func(ctx context.Context, id job.ID) (job.Snapshot, error)
	Logger      *slog.Logger
}

// Service checks the node's recovered jobs, and serves the checks of its peers. It is safe for concurrent use.
type Service struct {
	Config
	started    time.Time
	scanned    atomic.Bool
	aloneUntil atomic.Int64 // in Unix ms; see mayRepeat
	skipped    sync.Map     // a peer's ID to the time until which checks skip it

	mu       sync.RWMutex // guards yielding, and is held while Suspend is called
	yielding map[job.ID]candidate
}

// New returns a Service.
func New(c Config) *Service {
	return &Service{Config: c, started: time.Now(), yielding: make(map[job.ID]candidate)}
}

// Run checks the recovered jobs, and follows the twins of those that yield, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var scanning sync.WaitGroup
	defer scanning.Wait()
	scanning.Go(func() { s.scan(ctx) })
	for range ctxtime.Rounds(ctx, pollInterval) {
		s.mu.RLock()
		yielding := slices.Collect(maps.Values(s.yielding))
		s.mu.RUnlock()
		for page := range slices.Chunk(yielding, pageJobs) {
			s.follow(ctx, query{Jobs: page})
		}
	}
	return nil
}

func (s *Service) scan(ctx context.Context) {
	s.Peers.AwaitMembers(ctx)
	var page []job.ID
	for id, err := range s.Store.Left(ctx) {
		if err != nil || ctx.Err() != nil {
			return // yields goes on checking each job
		}
		if s.unchecked(id) {
			page = append(page, id)
		}
		if len(page) == pageJobs {
			s.check(ctx, page...)
			page = page[:0]
		}
	}
	s.check(ctx, page...)
	s.scanned.Store(true)
}

func (s *Service) recovered(id job.ID) bool { return !id.Time().After(s.started) }

func (s *Service) unchecked(id job.ID) bool { return !s.scanned.Load() && s.recovered(id) }

// yields reports whether a job must not start, because it is suspended for its twin or ctx has ended during the check.
func (s *Service) yields(ctx context.Context, id job.ID) bool {
	if s.unchecked(id) {
		joining, cancel := context.WithDeadline(ctx, s.started.Add(joinWait))
		defer cancel()
		s.Peers.AwaitMembers(joining)
		if s.check(ctx, id); ctx.Err() != nil {
			return true
		}
	}
	_, yields := s.find(id)
	return yields
}

// check suspends those of the jobs that must yield. It asks only the peers that can hold one of their tenants.
func (s *Service) check(ctx context.Context, ids ...job.ID) {
	peers := slices.DeleteFunc(s.Peers.PeerIDs(), s.isSkipped)
	if len(peers) == 0 {
		return
	}
	var q query
	holders := make(map[string]bool)
	for _, id := range ids {
		local, err := s.Store.Get(ctx, id)
		if err != nil || !mayYield(local) {
			continue
		}
		q.Jobs = append(q.Jobs, candidateOf(local.Job))
		lacksTenant := s.NonHolders(local.Job.Request.Key())
		for _, peer := range peers {
			holders[peer] = holders[peer] || !lacksTenant(peer)
		}
	}
	twins, _ := s.ask(ctx, q, slices.DeleteFunc(peers, func(peer string) bool { return !holders[peer] }))
	for i, c := range q.Jobs {
		if t, ok := s.preferred(c, twins[i]); ok {
			s.yield(c, t)
		}
	}
}

// checkOrdered is check for a job with an order key. The job may have waited for a member that check still skips.
func (s *Service) checkOrdered(ctx context.Context, local job.Snapshot) {
	c, twins := s.orderedTwins(ctx, local)
	if t, ok := s.preferred(c, twins); ok {
		s.yield(c, t)
	}
}

// HasOriginal reports whether a held job repeats a job of this cluster. If that one has ended, it ends the held job.
func (s *Service) HasOriginal(ctx context.Context, held job.Snapshot) bool {
	c, twins := s.orderedTwins(ctx, held)
	twins = slices.DeleteFunc(twins, func(t twin) bool { return t.ID == c.ID })
	if t, _ := s.preferred(c, twins); t.Ended {
		s.copyResult(ctx, c.ID, t)
	}
	return len(twins) > 0
}

func (s *Service) orderedTwins(ctx context.Context, local job.Snapshot) (c candidate, _ []twin) {
	lacksTenant := s.NonHolders(local.Job.Request.Key())
	peers := slices.DeleteFunc(s.Peers.PeerIDs(), func(peer string) bool {
		return lacksTenant(peer) || !s.Responds(peer) && (s.isSkipped(peer) || !s.recovered(local.Job.ID))
	})
	if len(peers) == 0 && !local.MayBeRepeat() || !mayYield(local) {
		return c, nil
	}
	c = candidateOf(local.Job)
	q := query{Jobs: []candidate{c}}
	twins, _ := s.ask(ctx, q, peers)
	if !local.MayBeRepeat() {
		return c, twins[0]
	}
	here, _ := s.ask(ctx, q, []string{s.SelfID}) // last, because the original may be moving here
	return c, append(twins[0], here[0]...)
}

// CheckInherited checks work that the node is about to store, and returns that of which no member has a current copy.
func (s *Service) CheckInherited(ctx context.Context, work []store.Handed) (needed []store.Handed) {
	var q query
	for _, h := range work {
		q.Jobs = append(q.Jobs, candidateOf(h.Job))
	}
	twins, _ := s.ask(ctx, q, append(slices.DeleteFunc(s.Peers.PeerIDs(), s.isSkipped), s.SelfID))
	for i, c := range q.Jobs {
		storedMoves := c.moves - 1 // see store.Handed
		if slices.ContainsFunc(twins[i], func(t twin) bool { return t.ID == c.ID && t.Moves >= storedMoves }) {
			continue
		}
		needed = append(needed, work[i])
		if t, ok := s.preferred(c, twins[i]); ok && mayYield(work[i].Snapshot()) {
			s.yield(c, t)
		}
	}
	return needed
}

// mayYield reports whether a job is unfinished and has a client's idempotency key. A batch looks for the jobs of its lines itself.
func mayYield(s job.Snapshot) bool {
	inBatch := s.Job.Request.BatchLine != nil || s.Job.IsRecord()
	hasKey := s.Job.RedriveOf.IsZero() && !s.Job.Request.Attached && !s.Job.Tentative(s.State)
	return hasKey && !inBatch && !s.State.Phase().Ended()
}
