package keylookup

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/liveness"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Concurrent lookups at one peer travel as one request. A bundle would also save their HTTP requests, but a lookup is so small that the
// rest of a request's path would still cost ten times as much as the lookup.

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
	expiry := time.NewTimer(timeout)
	defer expiry.Stop()
	q := &question{key: l.key, order: l.order, done: make(chan struct{})}
	if l.order != nil || !to.peer.takesGroups.Load() {
		go s.sendAlone(to, q)
	} else if group := s.groups.Join(to, q); group != nil {
		go s.sendGroup(to, group)
	}
	select {
	case <-q.done:
		return q.response, q.outcome
	case <-expiry.C:
	}
	if timeout <= announceTimeout {
		return response{}, outcome{health: slow, err: context.DeadlineExceeded}
	}
	return response{}, outcome{health: silent, err: context.DeadlineExceeded}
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
		switch {
		case o.health != responsive:
		case len(resp.Each) == len(group):
			q.response = resp.Each[i]
		default: // the peer has returned to a release without groups
			go s.sendAlone(to, q)
			continue
		}
		q.outcome = o
		close(q.done)
	}
}

// send posts a lookup. It is neither cancelled nor traced with a submission.
func (s *Service) send(to groupKey, q request) (response, outcome) {
	s.lookups.Inc()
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
