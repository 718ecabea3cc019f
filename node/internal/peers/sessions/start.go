package sessions

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

const (
	// intentLinger outlasts a search that has asked a session's home just before the start, and its starter just after.
	intentLinger = memberTimeout + 500*time.Millisecond
	// rivalPoll is how often a node searches while another may be starting the session.
	rivalPoll = 10 * time.Millisecond
)

var (
	errRival = errors.New("another node is starting the session")
	errStore = errors.New("the transcript store is unavailable")
)

// intents are the sessions that this node will start unless its search finds them. A node adds its intent before it
// searches, and reports it to every search. So of two nodes, at least one sees the other, and a node starts a session
// only if it sees no other. If both wait, the one with the higher rank withdraws.
type intents struct {
	rank uint64 // random, and never 0

	mu     sync.Mutex // guards counts
	counts map[transcript.Key]int
}

// intent is one node's, in an answer.
type intent struct {
	Key  transcript.Key
	Rank uint64
}

func (all *intents) add(key transcript.Key, n int) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.counts == nil {
		all.counts = make(map[transcript.Key]int)
	}
	if all.counts[key] += n; all.counts[key] == 0 {
		delete(all.counts, key)
	}
}

func (all *intents) among(keys []transcript.Key) (found []intent) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, key := range keys {
		if all.counts[key] > 0 {
			found = append(found, intent{key, all.rank})
		}
	}
	return found
}

// rival returns the lowest rank of the other nodes that have an intent for a session, or 0.
func (all *intents) rival(key transcript.Key, searches ...answers) (lowest uint64) {
	for _, places := range searches {
		for _, a := range places {
			for _, other := range a.Intents {
				if other.Key == key && other.Rank != all.rank && (lowest == 0 || other.Rank < lowest) {
					lowest = other.Rank
				}
			}
		}
	}
	return lowest
}

// withRoute calls use with the way to a session, again while that returns transcriptmove.ErrMoving. If h.starts and the
// route is unfound, no other node starts the session meanwhile.
func (s *Service) withRoute(ctx context.Context, h handshake, use func(route) error) error {
	key := transcript.KeyOf(h.session)
	if err := s.Members.Settled(); err != nil && !s.shared() {
		return err
	}
	if err := s.awaitSettled(ctx); err != nil {
		return err
	}
	var held int // 1 while this call has an intent
	intend := func(n int) {
		s.intents.add(key, n-held)
		held = n
	}
	defer intend(0)
	deadline, yields := time.Now().Add(moveWait), false
	for {
		switch here, err := s.isHere(ctx, key, h); {
		case err != nil && h.isChange: // if the store came back meanwhile, it would start a session that another region has
			return errStore
		case err != nil: // a socket may go on unrecorded, and be recorded here later
			s.reportedSplits.Store(key, nil)
			fallthrough
		case here:
			return use(route{member: s.NodeID})
		}
		if h.starts && !yields {
			intend(1)
		}
		to, err := s.findRoute(h)
		starts, pause := err == nil && to.unfound && h.starts, movePoll
		switch late := time.Now().After(deadline); {
		case starts && (to.rival != 0 || yields):
			if yields = to.rival != 0 && to.rival < s.intents.rank; yields {
				intend(0)
			}
			err, pause = errRival, rivalPoll
		case err == nil && to.leaving && !late:
			err = transcriptmove.ErrMoving
		case err == nil:
			err = use(to)
			if starts {
				s.intents.add(key, 1)
				time.AfterFunc(intentLinger, func() { s.intents.add(key, -1) })
			}
		}
		moves := errors.Is(err, transcriptmove.ErrMoving) || errors.Is(err, errRival)
		waits := moves && !time.Now().After(deadline) || errors.Is(err, errJustFailed) || to.leaving && moves
		if !waits || !ctxtime.Sleep(ctx, pause) {
			return err
		}
	}
}

// isHere reports whether the members share a store that has a session. So it does if there is no other store.
func (s *Service) isHere(ctx context.Context, key transcript.Key, h handshake) (bool, error) {
	if !s.shared() || (len(s.regionIDs()) == 0 && s.hasOnlyValkey()) {
		return s.shared(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	found, err := s.Finder.Find(ctx, []transcript.Key{key})
	return len(found) > 0 && (h.epoch == 0 || found[0].Epoch >= h.epoch), err
}
