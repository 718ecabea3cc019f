package promptcache

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
)

// A call tests the cache with the part of its prompt that the backend has had before. The best evidence of a hit is the count in the
// response. Without that, a stream's first token shows it. The duration of any other response is so vague that it can only confirm or
// refute the size that the server reports.

const (
	// providerTTL is how long a provider keeps a prompt. An older prompt may miss whatever the cache's size.
	providerTTL = 5 * time.Minute
	// minEvidence is the least number of tokens whose hit or miss can be told from the error of an estimate.
	minEvidence = 1024
	// timedFactor is how much larger than the new part of a prompt the tested part must be to show in a call's time.
	timedFactor = 4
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
		if hit && !m.reports && u.streaming {
			m.evidence.doubtMisses(m.estimate)
		}
		m.resize(u.backend.report)
	}
	u.test = test{}
}

// showsInTime reports whether the call's times must and can tell a hit from a miss.
func (u *Use) showsInTime() bool {
	return !u.model.reports && u.test.tokens >= timedFactor*max(u.unseen, minEvidence)
}

// learnFromFirstToken learns the server's speed from a stream, and tells a hit from a miss by it.
func (u *Use) learnFromFirstToken(now time.Time) {
	b, prefill, took := u.backend, &u.model.prefill, now.Sub(u.startedAt)
	if u.ahead <= minEvidence && !u.mayQueue && u.unseen >= minEvidence {
		prefill.add(took, u.unseen)
	}
	prefill.addQueued(took, u.missing, u.ahead)
	// The time of a token is overestimated, because it includes a share of each call's fixed time.
	halfway := prefill.of(u.unseen + u.test.tokens/3)
	if halfway == 0 || !u.showsInTime() {
		return
	}
	// A server computes one prompt after the other, but may start the next one before this one's first token.
	own := min(took, now.Sub(b.firstTokenAt)) - prefill.of(min(b.backlog, u.test.tokens/4))
	if took < halfway {
		u.observe(true)
	} else if own > halfway && !u.mayQueue {
		u.observe(false)
	}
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
	m.reports = m.reports || r.HasCached // vLLM omits the count if it is 0
	ratio := r.Prompt / float64(max(u.tokens, 1))
	calibrates := u.tokens >= minEvidence && ratio > 1.0/maxTokenRatio && ratio < maxTokenRatio
	if calibrates {
		m.tokenRatio.add(ratio)
		m.resize(u.backend.report)
	}
	if totals.Estimated = !m.reports || r.Prompt == 0; totals.Estimated {
		totals.Prompt += m.tokenRatio.or(1) * float64(u.tokens)
		if !m.useless {
			totals.Cached += m.tokenRatio.or(1) * float64(u.tokens-u.missing)
		}
		return
	}
	totals.Prompt += r.Prompt
	totals.Cached += min(r.Cached, r.Prompt)
	if calibrates {
		u.observe(r.Cached/ratio >= float64(u.tokens-u.unseen-u.test.tokens/2))
	}
}
