package keylookup

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// A stopping member may lack the time to copy its finished jobs, so it first sends its peers the hashes of their
// idempotency keys. The list is exact, because a false match in a Bloom filter would reject a new job.

const (
	// leftPage is how many hashes fit in one request, and leftTimeout bounds that request.
	leftPage    = 1 << 15
	leftTimeout = 2 * time.Second
	// maxLeftTime bounds the wait for a replicating member that is never taken over.
	maxLeftTime = 24 * time.Hour
)

// leftKeys holds the hashes that one member has sent. It is immutable.
type leftKeys struct {
	from  *peer
	pages [][]uint64 // each is sorted
	at    time.Time
}

// Leave sends the peers the job.KeyHash.Prefix of idempotency keys that may stay on this stopping node's disk. They
// add to those of earlier calls. A call without any withdraws them all. Leave sorts keys.
func (s *Service) Leave(ctx context.Context, keys []uint64) {
	slices.Sort(keys)
	pages := slices.Collect(slices.Chunk(keys, leftPage))
	if len(pages) == 0 {
		pages = [][]uint64{{}}
	}
	var sending sync.WaitGroup
	for _, p := range s.members().peers {
		if p.presence().health >= silent {
			continue
		}
		sending.Go(func() {
			for _, page := range pages {
				if _, o := s.post(ctx, p, request{wireKey: noKey, Leaves: page}, leftTimeout); o.health != responsive {
					return
				}
			}
		})
	}
	sending.Wait()
}

// addLeft records one request of a peer's Leave.
func (s *Service) addLeft(p *peer, page []uint64) {
	if len(page) == 0 {
		s.left.Delete(p.id)
		return
	}
	earlier, _ := s.left.Load(p.id)
	left, _ := earlier.(leftKeys)
	s.left.Store(p.id, leftKeys{from: p, pages: append(slices.Clip(left.pages), page), at: time.Now()})
}

// dropLeft forgets the hashes of the members that have returned, or are no longer expected back.
func (s *Service) dropLeft() {
	for id, value := range s.left.Range {
		left, _ := value.(leftKeys)
		p := s.find(left.from.id)
		returned := p != nil && p.servedAt.Load() > left.at.UnixNano()
		if returned || s.gone(left.from) || time.Since(left.at) > maxLeftTime {
			s.left.Delete(id)
		}
	}
}

// leftBy returns the ID of a member that may have stopped with the job of an idempotency key, or "".
func (s *Service) leftBy(key job.Key) string {
	for _, value := range s.left.Range {
		left, _ := value.(leftKeys)
		hash := key.Hash().Prefix()
		for _, page := range left.pages {
			if _, found := slices.BinarySearch(page, hash); found {
				return left.from.id
			}
		}
	}
	return ""
}
