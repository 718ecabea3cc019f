package pace

import (
	"cmp"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
)

// Price is what a metered target needs to know about a job. The zero Price is a job of cost 1 without an API key.
type Price struct {
	// Cost is the cost that the client stated, or 0.
	Cost float64
	// InputTokens is the estimated size of the prompt. It is 0 if the request does not use the token limit.
	InputTokens float64
	// MaxOutputTokens is the most that the model may generate, or 0 if the request sets no limit.
	MaxOutputTokens float64
	// User selects the job's entry in Metering.Weights.
	User string
	// Route, unless empty, is the named route whose limits for User apply. The caller enforces them.
	Route string
	// Key identifies the jobs that share learned limits.
	Key [16]byte
	// Tenant, unless zero, identifies the job's tenant. A waiting client's call may overtake that tenant's other calls at its Key.
	Tenant [16]byte
	// ClientWaits marks a job whose client waits on an open connection. Such a job is neither spread nor ramped, and its rejection
	// throttles its Key instead of its flow.
	ClientWaits bool
	// Plain marks a call that addresses no model. While slots are scarce, it costs the time for which it holds one.
	Plain bool
	// Computes marks a plain call that is known to make the target work. The caller applies it with Budget.PlainLimit.
	Computes bool
	// Subject, unless 0, identifies the calls that a rejection of this one pauses, as long as its Key has no others rejected.
	Subject uint32
	// Backend, unless empty, is the only backend of the pool that can serve the job.
	Backend string
	// StartBy, unless zero, is when the client gives up. If its Key would delay the job until then, the job starts at once.
	StartBy time.Time
	// Pooled, unless nil, must reserve a backend before the job starts. Call Configure when the backends have changed.
	Pooled quota.Pooled
}

// Usage is the number of tokens that a response reported.
type Usage struct {
	Input, Output float64
	// CacheRead is the cached input that Input omits, because it does not count against a rate limit.
	CacheRead float64
	// Reported is false if the response had no usage.
	Reported bool
	// Partial marks a response that was not read to its end, so the real numbers may be higher.
	Partial bool
}

// defaultOutputTokens is the expected length of a response until one was measured, if the request sets no limit.
const defaultOutputTokens = 500

// tokenHistory calibrates the estimates for one API key and model by the usage of earlier responses. Most responses are far
// shorter than max_tokens, and reserving the difference would leave most of a budget unused.
type tokenHistory struct {
	estimated, input, output mean
}

func (h *tokenHistory) add(p *Price, u Usage) {
	h.estimated.add(p.InputTokens)
	h.input.add(u.Input)
	h.output.add(u.Output)
}

// expect returns the tokens that a request is likely to use.
func (h *tokenHistory) expect(p *Price) (input, output float64) {
	switch {
	case p.InputTokens == 0:
		return 0, 0
	case h.output.samples == 0:
		return p.InputTokens, cmp.Or(p.MaxOutputTokens, defaultOutputTokens)
	}
	return p.InputTokens * h.input.value / h.estimated.value, min(h.output.value, cmp.Or(p.MaxOutputTokens, h.output.value))
}

// amounts returns what a request is likely to use of each kind of quota.
func (h *tokenHistory) amounts(p *Price) quota.Amounts {
	input, output := h.expect(p)
	return quota.Amounts{
		ratelimit.Requests:       1,
		ratelimit.ReservedTokens: p.InputTokens + cmp.Or(p.MaxOutputTokens, output),
		ratelimit.Tokens:         input + output,
		ratelimit.InputTokens:    input,
		ratelimit.OutputTokens:   output,
	}
}

// cost returns what a job is charged when it starts.
func (h *tokenHistory) cost(p *Price, m *Metering) float64 {
	if p.Cost > 0 || !m.LLMTokens {
		return cmp.Or(p.Cost, 1)
	}
	input, output := h.expect(p)
	return max(input+output, 1)
}

// mean is the average of the first meanWindow samples, and an exponentially weighted average from then on.
type mean struct {
	value   float64
	samples int
}

const meanWindow = 16

func (m *mean) add(sample float64) {
	m.samples = min(m.samples+1, meanWindow)
	m.value += (sample - m.value) / float64(m.samples)
}
