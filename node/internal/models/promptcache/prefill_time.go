package promptcache

import (
	"slices"
	"time"
)

const (
	// minSamples is the number of samples below which the time is unknown.
	minSamples = 4
	// longPrefill is the number of tokens to compute from which a prompt delays the next one noticeably.
	longPrefill = 2 * shortPrompt
	// minSerialDelay is the part of the time of the prompts ahead by which a server must delay a call. A single server averages at
	// least half, and a provider or a fleet behind one URL nothing.
	minSerialDelay = 0.3
)

// samples holds the latest measurements of a time.
type samples struct {
	ring  [32]time.Duration
	count int
}

func (s *samples) add(sample time.Duration) {
	s.ring[s.count%len(s.ring)] = sample
	s.count++
}

// lowest returns the upper end of the lowest 1/share of the samples, or 0 if there are too few.
func (s *samples) lowest(share int) time.Duration {
	if s.count < minSamples {
		return 0
	}
	sorted, n := s.ring, min(s.count, len(s.ring))
	slices.Sort(sorted[:n])
	return sorted[n/share]
}

// prefillTime learns how long a server takes to compute a token of a prompt.
type prefillTime struct {
	samples  samples
	perToken time.Duration // 0 if it is unknown
	delay    average       // see minSerialDelay
}

// add records the time to the first token of a call that computed at least the given tokens. Many things slow a call down, and only an
// unexpected hit speeds it up, so the estimate is near the fastest sample.
func (p *prefillTime) add(took time.Duration, tokens int) {
	p.samples.add(took / time.Duration(tokens))
	p.perToken = p.samples.lowest(16)
}

// addQueued records the time to the first token of a call that had the given tokens of other prompts ahead of it.
func (p *prefillTime) addQueued(took time.Duration, tokens, ahead int) {
	if p.perToken > 0 && ahead > longPrefill {
		p.delay.add(min(max(float64(took-p.of(tokens))/float64(p.of(ahead)), 0), 1))
	}
}

// serial reports whether the server computes one prompt after the other.
func (p *prefillTime) serial() bool {
	return p.delay.samples >= minSamples && p.delay.value >= minSerialDelay
}

// of returns the time for a number of tokens, or 0 if it is unknown.
func (p *prefillTime) of(tokens int) time.Duration { return p.perToken * time.Duration(tokens) }
