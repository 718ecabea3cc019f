package promptcache

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
)

// A call tests the cache with the part of its prompt that the backend has had before. The best evidence of a hit is the count in the
// response. Without that or the server's counters (report.go), a stream's first token shows it. The duration of any other response is so
// vague that it can only correct the size that the server reports.

const (
	// providerTTL is how long a provider keeps a prompt. An older prompt may miss whatever the cache's size.
	providerTTL = 5 * time.Minute
	// minEvidence is the least number of tokens whose hit or miss can be told from the error of an estimate.
	minEvidence = 1024
	// timedFactor is how much larger than the new part of a prompt the tested part must be to show in a call's time.
	timedFactor = 4
	// A miss takes the time of at least 1/missShare of the tested part. The time of a token is overestimated, because it includes a share
	// of each call's fixed time.
	missShare = 4
	// maxTokenRatio bounds the ratio between real and estimated tokens. A call beyond it has a part of its prompt on the server, as
	// with previous_response_id.
	maxTokenRatio = 3
	// A whole response is a hit if it is less than hitSlowdown times slower than usual, and a miss from missSlowdown on.
	hitSlowdown, missSlowdown = 1.25, 1.5
	usualShare                = 4 // the fastest quarter of the responses is usual
)

// test is the part of a prompt whose hit or miss says something about the cache's size.
type test struct {
	tokens  int  // 0 if there is no such part
	depth   int  // where its middle lay in the index
	expired bool // a provider would have dropped it by now
}

// testOf returns the test of a prompt, before the prompt enters the index.
func (m *model) testOf(found match, continues bool, now time.Time) test {
	e := found.last
	// llama.cpp cannot share the prompt of a call in flight. But a conversation's next turn may overtake the end of the previous one.
	if e == nil || e.running() && !continues {
		return test{}
	}
	tokens := (found.seen - e.from) * llm.BlockTokens
	if tokens < minEvidence {
		return test{}
	}
	return test{tokens: tokens, depth: m.depth(e) + tokens/2, expired: !e.running() && now.Sub(e.endedAt) > providerTTL}
}

// observe records whether the tested part of the prompt was cached. Only the first call has an effect.
func (u *Use) observe(hit bool) {
	if m := u.model; u.test.tokens > 0 && (hit || !u.test.expired) {
		m.evidence.observe(u.test.depth, hit)
		m.advanceTrial(u.test.depth, hit)
		m.resize(u.backend.report.trusted())
	}
	if !hit {
		u.lost = u.test.tokens
	}
	u.test = test{}
}

// showsInTime reports whether the call's times must and can tell a hit from a miss.
func (u *Use) showsInTime() bool {
	counted := u.model.reports[u.call.API] || u.backend.report.checksSize()
	return !counted && u.test.tokens >= timedFactor*max(u.unseen, minEvidence)
}

// learnFromFirstToken tells a hit from a miss by a stream's first token, and learns the server's speed.
func (u *Use) learnFromFirstToken(now time.Time) {
	m, took := u.model, now.Sub(u.startedAt)
	mostlyCached := u.test.tokens > u.unseen
	m.prefill.addQueued(took, u.missing, u.ahead)
	if hit, known := u.timedHit(now); known {
		if u.observe(hit); !hit {
			return // its time would make later misses look like hits
		}
	}
	alone := u.ahead <= minEvidence && !u.mayQueue
	if alone && mostlyCached {
		m.hitStart.add(took)
	}
	// After a burst, no call may ever be alone again. The fastest of its first calls has hardly waited.
	firstOfBurst := m.prefill.perToken == 0 && u.unseen >= longPrefill
	if firstOfBurst || alone && u.unseen >= minEvidence {
		m.prefill.add(took, u.unseen)
	}
}

// timedHit judges a first token by two measures, which must agree: the time to compute the tested part, and the usual time of a hit.
// On a fast server, a call's fixed time alone can exceed the former.
func (u *Use) timedHit(now time.Time) (hit, known bool) {
	b, prefill, took := u.backend, &u.model.prefill, now.Sub(u.startedAt)
	threshold := prefill.of(u.unseen + u.test.tokens/missShare)
	if threshold == 0 || !u.showsInTime() {
		return false, false
	}
	median := u.model.hitStart.lowest(2)
	if took < threshold {
		return true, median == 0 || took <= median+prefill.of(u.unseen+u.ahead)
	}
	if median == 0 { // with only one measure, a miss must be clear
		threshold = prefill.of(u.unseen + u.test.tokens*2/3)
	}
	// A server computes one prompt after the other, but may start the next one before this one's first token.
	own := min(took, now.Sub(b.firstTokenAt)) - prefill.of(min(b.backlog, u.test.tokens/4))
	return false, own > max(threshold, 2*median) && !u.mayQueue
}

// learnFromDuration compares a response that should have missed with those that should have hit.
func (u *Use) learnFromDuration(output float64, now time.Time) {
	m := u.model
	if m.estimate == 0 || output == 0 || !u.showsInTime() {
		return
	}
	perToken := time.Duration(float64(now.Sub(u.startedAt)) / output)
	if u.test.depth <= m.estimate {
		m.hitTime.add(perToken)
		m.advanceTrial(u.test.depth, true)
		return
	}
	switch usual := float64(m.hitTime.lowest(usualShare)); {
	case usual == 0:
	case float64(perToken) < hitSlowdown*usual:
		u.observe(true)
	case float64(perToken) > missSlowdown*usual:
		u.observe(false)
	}
}

// learnFromUsage calibrates the estimates by a response's usage, and counts its tokens.
func (u *Use) learnFromUsage(r Result) {
	m, totals := u.model, &u.backend.totals
	if r.Output > 0 {
		u.scheduler.output.add(r.Output)
	}
	reports := &m.reports[u.call.API]
	*reports = *reports || r.HasCached // vLLM omits the count if it is 0
	ratio := r.Prompt / float64(max(u.tokens, 1))
	calibrates := u.tokens >= minEvidence && ratio > 1.0/maxTokenRatio && ratio < maxTokenRatio
	if calibrates {
		m.tokenRatio.add(ratio)
		m.resize(u.backend.report.trusted())
	}
	if totals.Estimated = !*reports || r.Prompt == 0; totals.Estimated {
		u.countEstimate()
		return
	}
	totals.Prompt += r.Prompt
	totals.Cached += min(r.Cached, r.Prompt)
	if calibrates {
		u.observe(r.Cached/ratio >= float64(u.tokens-u.unseen-u.test.tokens/2))
	}
}

// countEstimate counts a call whose response states no hits. Unless its time has settled the test, the cache's size does.
func (u *Use) countEstimate() {
	m, totals, ratio := u.model, &u.backend.totals, u.model.tokenRatio.or(1)
	totals.Prompt += ratio * float64(u.tokens)
	switch {
	case m.useless:
		return
	case m.estimate > 0 && u.test.depth > max(m.estimate, m.size):
		u.lost = u.test.tokens
	case m.estimate == 0 && u.test.depth > m.evidence.deepestHit:
		totals.guessed += ratio * float64(u.test.tokens)
	}
	totals.Cached += ratio * float64(u.tokens-max(u.missing, u.unseen+u.lost))
}
