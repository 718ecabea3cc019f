package sessions

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// A node has room for one transcript of a session, so it refuses a move that brings another. If the sender is leaving,
// the two are merged: the node with the worse one copies its appended events to the better one, and then drops its
// own. If that was the receiver's, the next pass moves the sender's.
//
// Two nodes must never each drop their transcript in favour of the other's. So a node reports its transcript as moving
// before it searches, and merges only into one that is not moving.

const (
	// mergeTime is how long one attempt copies. The next one continues from there.
	mergeTime = 2 * time.Second
	// parallelMerges lets the copies of several sessions share a sync.
	parallelMerges = 32
)

// mergeRefused merges the transcripts that a receiver has refused with any that are in their way. It returns how many
// have left this node, and whether either node has made progress.
func (s *Service) mergeRefused(ctx context.Context, to string, refused []transcript.Key) (dropped int, progress bool) {
	for keys := range slices.Chunk(refused, maxKeys) {
		n, here := s.merge(ctx, keys)
		dropped += n
		there, err := s.request(ctx, to, moveMessage{Merge: keys}, sendTimeout)
		progress = progress || here || there.Progress
		if err != nil {
			break
		}
	}
	return dropped, progress
}

// merge merges each of this node's transcripts into a better one of its session, if there is one. It returns how many
// it has dropped, and whether it has dropped or copied anything.
func (s *Service) merge(ctx context.Context, keys []transcript.Key) (dropped int, progress bool) {
	var marked []transcript.Key
	for _, key := range keys {
		if _, running := s.merging.LoadOrStore(key, nil); !running {
			marked = append(marked, key)
		}
	}
	found := s.searchEverywhere(marked)
	better := make(map[transcript.Key]located)
	for _, key := range marked {
		if best := found.copiesOf(key).best(); best.opens() && best.member != s.NodeID {
			better[key] = best
		} else {
			s.merging.Delete(key)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, mergeTime)
	defer cancel()
	var drops atomic.Int64
	var copied atomic.Bool
	var merges errgroup.Group
	merges.SetLimit(parallelMerges)
	for key, best := range better {
		merges.Go(func() error {
			defer s.merging.Delete(key)
			before := s.copied.get(key, best.Epoch)
			branch, _ := found.branchAt(s.NodeID, key)
			if s.mergeInto(ctx, branch, best) {
				drops.Add(1)
			} else if s.copied.get(key, best.Epoch).Seq > before.Seq {
				copied.Store(true)
			}
			return nil
		})
	}
	_ = merges.Wait() // none returns an error
	return int(drops.Load()), drops.Load() > 0 || copied.Load()
}

// mergeInto copies this node's transcript, which has a branch, to a better one, and reports whether it could then drop
// it.
func (s *Service) mergeInto(ctx context.Context, branch uint64, best located) bool {
	own, err := s.Catalog.Stat(ctx, best.Key)
	switch {
	case err != nil, own.Session == "":
		return false
	case own.Epoch == best.Epoch:
		return branch < best.Branch() && s.retireInto(ctx, own, branch, best)
	}
	s.reportedSplits.Store(own.Key, nil) // so that mend forgets the position afterwards
	dropped, err := s.Store.Drop(ctx, own.Key, s.mendWith(ctx, s.Catalog, own, best, true))
	return dropped && err == nil
}
