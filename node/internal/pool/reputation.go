package pool

import "time"

// The factors by which an event multiplies a reputation.
const (
	failureFactor   = 0.5
	successFactor   = 1.5
	heartbeatFactor = 1.1
)

const (
	// minScore bounds the number of successes that a member needs to recover.
	minScore = 0.001
	// downScore is the score at or below which a failure marks a member unhealthy. Three consecutive failures reach it.
	downScore = 0.125
	// evictionScore is the score at or below which a failing member can be evicted. Five consecutive failures reach it.
	evictionScore = 0.05
	// evictionDelay is how long a member must have failed at evictionScore, without a success, to be evicted.
	evictionDelay = 12 * time.Second
)

// reputation rates a member by its recent attempts.
type reputation struct {
	score        float64   // from minScore to 1
	failingSince time.Time // the first failure at or below evictionScore since the last success; zero if there is none
}

func newReputation() reputation { return reputation{score: 1} }

func (r *reputation) succeed() {
	r.score, r.failingSince = min(r.score*successFactor, 1), time.Time{}
}

// heartbeat raises the score, so that a member with little traffic recovers too. A heartbeat does not postpone an eviction.
func (r *reputation) heartbeat() { r.score = min(r.score*heartbeatFactor, 1) }

// fail lowers the score and reports whether the member must be evicted.
func (r *reputation) fail(now time.Time) (evict bool) {
	r.score = max(r.score*failureFactor, minScore)
	if r.score > evictionScore {
		return false
	}
	if r.failingSince.IsZero() {
		r.failingSince = now
	}
	return now.Sub(r.failingSince) >= evictionDelay
}
