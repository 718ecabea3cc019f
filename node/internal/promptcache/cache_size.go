package promptcache

import "math"

const (
	// Depths are grouped into buckets that are 9 % wide, up to 2^26 tokens.
	bucketsPerDoubling = 8
	buckets            = 26 * bucketsPerDoubling

	// A miss weighs more than a hit, because too large a size loses all of the gain, and too small a size only some.
	hitScore, missScore = 1, -2
	// maxScore bounds a bucket, so that a few calls correct it after the server has changed.
	maxScore = 4
	// convincing is the score of the evidence that the node acts on: two misses. A size that a server reports weighs as much.
	convincing = 4
	// hitsPerDoubt is the number of hits after which doubtMisses acts.
	hitsPerDoubt = 32
)

// sizeEstimate finds a cache's size. A prompt is still cached if fewer tokens than the size have been used since its own last use, so
// hits lie at small depths and misses at large ones. The estimate is the depth that separates them best.
//
// A server's own figure is only evidence too. It may offload prompts to other memory, or have other clients.
type sizeEstimate struct {
	scores [buckets]int8
	hits   int // for doubtMisses
}

func bucketOf(tokens int) int {
	return min(int(bucketsPerDoubling*math.Log2(float64(max(tokens, 1)))), buckets-2)
}

func (s *sizeEstimate) observe(depth int, hit bool) {
	score := &s.scores[bucketOf(depth)]
	if hit {
		*score = min(*score+hitScore, maxScore)
	} else {
		*score = max(*score+missScore, -maxScore)
	}
}

// doubtMisses records a hit, and slowly forgets the misses just beyond a size. A slow first token may have had another cause, and holds
// keep calls from testing those depths again.
func (s *sizeEstimate) doubtMisses(size int) {
	if s.hits++; size == 0 || s.hits%hitsPerDoubt != 0 {
		return
	}
	near := s.scores[bucketOf(size):]
	for i, score := range near[:min(len(near), bucketsPerDoubling/2)] {
		if score < 0 {
			near[i]++
			return
		}
	}
}

// missesBeyond reports whether calls have missed at depths beyond a size.
func (s *sizeEstimate) missesBeyond(size int) bool {
	sum := 0
	for _, score := range s.scores[bucketOf(size):] {
		sum += min(int(score), 0)
	}
	return sum <= -convincing
}

// estimate returns the size in tokens, or 0 if the cache has shown no limit. useless reports that even recent prompts miss. reported is
// the server's figure, or 0.
func (s *sizeEstimate) estimate(reported int) (size int, useless bool) {
	scores, stated := s.scores, -1
	if reported > 0 {
		stated = bucketOf(reported)
		scores[stated] = max(scores[stated], 0) + convincing/2
		scores[stated+1] -= convincing
	}
	var sum, best, lastHit, firstMiss int
	for i, score := range scores {
		switch sum += int(score); {
		case sum > best:
			best, lastHit, firstMiss = sum, i, i+1
		case sum == best && firstMiss == i:
			firstMiss++
		}
	}
	switch {
	case best-sum < convincing && reported == 0:
		return 0, false
	case best == 0:
		return 0, true
	case lastHit == stated:
		return reported, false
	}
	firstMiss = min(firstMiss, lastHit+bucketsPerDoubling)
	return int(math.Exp2(float64(lastHit+1+firstMiss) / 2 / bucketsPerDoubling)), false
}
