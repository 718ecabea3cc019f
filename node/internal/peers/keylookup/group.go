package keylookup

import (
	"context"
	"runtime"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Concurrent lookups at one peer travel as one request. A bundle would also save their HTTP requests, but a lookup is so small that the
// rest of a request's path would still cost ten times as much as the lookup.

// maxGroupedKeyBytes keeps a full group far below the size of request that a peer accepts.
const maxGroupedKeyBytes = 2 << 10

// groupKey is what the lookups of one request have in common.
type groupKey struct {
	peer       *peer
	kind       liveness.Kind
	witnessFor uint64
}

// question is the lookup of a key at one peer.
type question struct {
	key   job.Key
	order *OrderQuery
	// done is closed once the fields below are set.
	done     chan struct{}
	response response
	outcome  outcome
}

// await sends a lookup, and waits for its response until the timeout. The request itself goes on, because ending it would close its
// connection. An overloaded cluster would then spend its time on new connections.
func (s *Service) await(to groupKey, l lookup, timeout time.Duration) (response, outcome) {
	s.lookups.Inc()
	expiry := time.NewTimer(timeout)
	defer expiry.Stop()
	q := &question{key: l.key, order: l.order, done: make(chan struct{})}
	if l.order != nil || len(l.key.UserID)+len(l.key.Name) > maxGroupedKeyBytes {
		go s.sendAlone(to, q)
	} else {
		s.join(to, q)
	}
	for waits := 1; ; waits++ {
		select {
		case <-q.done:
			return q.response, q.outcome
		case due := <-expiry.C:
			if timeout > announceTimeout {
				return response{}, outcome{health: silent, err: context.DeadlineExceeded}
			}
			if waits == maxWaits || !s.isOverloaded(due) {
				return response{}, outcome{health: slow, err: context.DeadlineExceeded}
			}
			expiry.Reset(timeout)
		}
	}
}

const (
	// maxWaits is how often an overloaded node waits announceTimeout. The delay is probably its own, and a witness that counts as slow
	// would make it ask every peer about each new tenant.
	maxWaits = 6
	// overloadDelay is how long work waits for a core on an overloaded node.
	overloadDelay = 5 * time.Millisecond
)

// isOverloaded reports whether work that was due at the given time has had to wait for a core.
func isOverloaded(due time.Time) bool {
	runtime.Gosched() // a timer skips the run queue
	return time.Since(due) > overloadDelay
}

// maxGroupDelay is how long lookups wait for the response to the peer's previous group.
const maxGroupDelay = 50 * time.Millisecond

// join sends a lookup in a group. The lookups that arrive while one group is under way form the next.
func (s *Service) join(to groupKey, q *question) {
	if previous := to.peer.lastGroup.Load(); previous != nil {
		<-*previous
	}
	group := s.groups.Join(to, q)
	if group == nil {
		return
	}
	underWay, release := context.WithTimeout(context.Background(), maxGroupDelay)
	to.peer.lastGroup.Store(new(underWay.Done()))
	go func() {
		defer release()
		s.sendGroup(to, group)
	}()
}

func (s *Service) sendAlone(to groupKey, q *question) {
	defer close(q.done)
	q.response, q.outcome = s.send(to, request{wireKey: wireKeyOf(q.key), Order: q.order})
}

func (s *Service) sendGroup(to groupKey, group []*question) {
	if len(group) == 1 {
		s.sendAlone(to, group[0])
		return
	}
	keys := make([]wireKey, len(group))
	for i, q := range group {
		keys[i] = wireKeyOf(q.key)
	}
	resp, o := s.send(to, request{wireKey: noKey, Keys: keys})
	for i, q := range group {
		if o.health == responsive {
			q.response = resp.Each[i]
		}
		q.outcome = o
		close(q.done)
	}
}

// send posts a lookup. It is neither cancelled nor traced with a submission.
func (s *Service) send(to groupKey, q request) (response, outcome) {
	q.WitnessFor = to.witnessFor
	return s.post(liveness.WithKind(s.lifetime(), to.kind), to.peer, q, lookupTimeout)
}

// lifetime returns the context of Run while that runs, so that a request which no submission awaits ends with the node.
func (s *Service) lifetime() context.Context {
	if ctx := s.running.Load(); ctx != nil {
		return *ctx
	}
	return context.Background()
}
