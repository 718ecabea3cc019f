package ordering

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// watchedPause is the least time after which a watched key is tried again although its holder has reported no change.
const watchedPause = 10 * time.Minute

// Feed calls Sequencer.Changes at another node. It returns the zero Changes after any failure.
type Feed func(ctx context.Context, from Cursor) Changes

// holder identifies a node. Its region is empty within the cluster.
type holder struct{ region, node string }

// watch follows one holder's change log for all keys that wait for its jobs.
type watch struct {
	feed    Feed
	keys    map[job.OrderHash]bool
	next    int64 // the lowest Cursor.Next that no request has covered
	started bool
}

// Watch stops the polling of a key until the holder of an earlier job reports a change or fails. Peers.MayStart may call it with
// Part.Holder before it returns false. Watch ignores the zero Cursor.
func (s *Sequencer) Watch(hash job.OrderHash, region string, at Cursor, feed Feed) {
	if at.Node == "" {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	h := holder{region, at.Node}
	if s.watches[h] == nil {
		s.watches[h] = &watch{feed: feed, keys: make(map[job.OrderHash]bool), next: at.Next}
		chans.Notify(s.newWatch)
	}
	w := s.watches[h]
	w.keys[hash], w.next = true, min(w.next, at.Next)
	s.keys[hash].watching = true
}

// follow wakes the keys of a watch as they change, until none is left.
func (s *Sequencer) follow(ctx context.Context, h holder, w *watch) {
	earliestRetry := time.Now().Add(maxPause) // a feed that always fails must cost no more than polling
	for done := false; !done; {
		from := Cursor{Node: h.node}
		s.update(func() { from.Next, w.next = w.next, math.MaxInt64 })
		request, cancel := context.WithTimeout(ctx, 2*changesWait)
		got := w.feed(request, from)
		if cancel(); got.Next == 0 {
			ctxtime.Sleep(ctx, time.Until(earliestRetry))
		}
		s.update(func() {
			if got.Next == 0 {
				got.Keys = slices.Collect(maps.Keys(w.keys))
			}
			for _, hash := range got.Keys {
				if k := s.keys[hash]; k != nil && w.keys[hash] {
					s.wakeIn(&s.background, k)
				}
				delete(w.keys, hash)
			}
			w.next = min(w.next, got.Next)
			if done = len(w.keys) == 0 || ctx.Err() != nil; done {
				delete(s.watches, h)
			}
		})
	}
}
