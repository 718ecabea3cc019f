package promptcache

import "math"

const (
	// Depths are grouped into buckets that are 9 % wide, up to 2^26 tokens.
	bucketsPerDoubling = 8
	buckets            = 26 * bucketsPerDoubling

	// A miss weighs more than a hit, because too large a size loses all of the gain, and too small a size only some.
	hitScore, missScore = 1, -2
	// Four misses convince the node of a size. Two confirm a size near the one that the server reports.
	convincing, confirming = -4 * missScore, -2 * missScore
	// A bucket is bounded, so that a few calls correct it after the server has changed.
	minScore, maxScore = -convincing, 4 * hitScore

	// A trial adds 1/trialShare to the size. It takes hitsPerTrial hits, and as many more for each miss that supports the size. The
	// size that the server reports has the most support.
	trialShare, hitsPerTrial, maxSupport = 8, 8, 32
)

// sizeEstimate finds a cache's size. A prompt is still cached if fewer tokens than the size have been used since its own last use, so
// hits lie at small depths and misses at large ones. The estimate is the depth that separates them best.
//
// A server's own figure is only evidence too. It may offload prompts to other memory, or have other clients.
type sizeEstimate struct {
	scores     [buckets]int8
	deepestHit int
}

func bucketOf(tokens int) int {
	return min(int(bucketsPerDoubling*math.Log2(float64(max(tokens, 1)))), buckets-2)
}

// observe records a test. A hit also cancels a miss at each depth up to its own. Those had another cause than the size, such as a
// router behind the URL that moved a conversation.
func (s *sizeEstimate) observe(depth int, hit bool) {
	at := bucketOf(depth)
	if !hit {
		s.scores[at] = max(s.scores[at]+missScore, minScore)
		return
	}
	for i, score := range s.scores[:at+1] {
		if score < 0 {
			s.scores[i] = min(score-missScore, 0)
		}
	}
	s.scores[at] = min(s.scores[at]+hitScore, maxScore)
	s.deepestHit = max(s.deepestHit, depth)
}

// estimate returns the size in tokens, or 0 if the cache has shown no limit. useless reports that even recent prompts miss. reported is
// the server's figure, or 0.
func (s *sizeEstimate) estimate(reported int) (size int, useless bool) {
	var sum, best, lastHit, firstMiss, sumAtReported int
	stated := bucketOf(reported)
	for i, score := range s.scores {
		switch sum += int(score); {
		case sum > best:
			best, lastHit, firstMiss = sum, i, i+1
		case sum == best && firstMiss == i:
			firstMiss++
		}
		if i == stated-1 || i == stated && score > 0 { // the bucket of the size has both hits and misses
			sumAtReported = sum
		}
	}
	// The evidence must beat the default, which is the reported size or else no limit.
	lead, needed := best-sum, convincing
	if reported > 0 {
		lead = best - sumAtReported
		if lastHit >= stated-bucketsPerDoubling {
			needed = confirming
		}
	}
	switch {
	case lead < needed:
		return reported, false
	case best == 0:
		return 0, true
	}
	firstMiss = min(firstMiss, lastHit+bucketsPerDoubling)
	return int(math.Exp2(float64(lastHit+1+firstMiss) / 2 / bucketsPerDoubling)), false
}

// sizeTrial tests an estimate again. Holds keep calls from the depths beyond it, so a wrong one would stay while the server idles. While
// a full cache keeps hitting, the node therefore tries a larger size, until a call misses there.
type sizeTrial struct {
	size    int // 0 without a trial
	hits    int
	support int // the misses beyond the estimate; a hit there halves them
}

func (m *model) advanceTrial(depth int, hit bool) {
	t, beyond := &m.trial, depth > m.estimate
	full := m.firstEvicted != nil && depth >= m.size/2
	switch {
	case m.estimate == 0:
		*t = sizeTrial{}
	case !hit && beyond:
		*t = sizeTrial{support: min(t.support+1, maxSupport)}
	case hit && full:
		if beyond {
			t.support /= 2
		}
		support := t.support
		if m.size == m.reported {
			support = maxSupport
		}
		if t.hits++; t.hits >= hitsPerTrial*(1+support) {
			t.size, t.hits = m.size+m.size/trialShare, 0
		}
	}
}
