package promptcache

import (
	"container/list"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
)

// maxModels limits the models for which a backend has an index. Clients choose the names.
const maxModels = 16

// Backend is what the node knows about the caches of one backend. The zero Backend is ready for use.
type Backend struct {
	// Exclusive is set for llama.cpp, where a prompt belongs to one slot. No other call can use it while its call is in flight.
	Exclusive bool
	// MayBeProvider is set unless the backend is known to be a server of one's own. A provider's streams say nothing about its quota.
	MayBeProvider bool

	models map[string]*model // by cacheOf
	report report

	inFlight     list.List // of *Use, the oldest first
	backlog      int       // the prompt tokens to compute for those that have no first token yet
	streams      int       // those that have one
	mostRunning  int       // the most calls that the backend has run at once
	firstTokenAt time.Time

	shortTurns shortTurns
	totals     Totals
}

// model is the cache of one model at a backend.
type model struct {
	index
	evidence sizeEstimate
	trial    sizeTrial
	useless  bool                      // the cache has no hits
	reports  [len(commonAPIs) + 1]bool // by API: a response has stated its cached tokens
	estimate int                       // of the cache's size, in tokens, or 0; see resize
	reported int                       // the server's figure in estimated tokens, or 0
	prefill  prefillTime
	hitStart samples // the first token of a stream that was mostly cached and had no prompt ahead
	hitTime  samples // of each output token of a whole response that should have hit
	// tokenRatio converts estimated tokens to the server's.
	tokenRatio average
	growth     average // the tokens that a turn adds to its conversation
	usedAt     time.Time
	waiting    waitingTokens
}

// Forget drops what is known about the caches, because the backend is now another server or account.
func (b *Backend) Forget() {
	b.models, b.report, b.mostRunning = nil, report{}, 0
	b.shortTurns = shortTurns{}
}

// cacheOf returns the key of a model's cache. A server that reports a size has one cache for all its aliases and LoRA adapters.
func (b *Backend) cacheOf(model string) string {
	if b.report.Tokens > 0 {
		return ""
	}
	return model
}

// modelFor returns the cache of a model, and adds it if needed.
func (b *Backend) modelFor(name string, now time.Time) *model {
	name = b.cacheOf(name)
	m := b.models[name]
	if m == nil {
		if b.models == nil {
			b.models = make(map[string]*model)
		}
		if len(b.models) == maxModels {
			delete(b.models, b.oldestModel())
		}
		m = new(model)
		m.resize(b.report.trusted())
		b.models[name] = m
	}
	m.usedAt = now
	return m
}

func (b *Backend) oldestModel() (name string) {
	var oldest *model
	for n, m := range b.models {
		if oldest == nil || m.usedAt.Before(oldest.usedAt) {
			name, oldest = n, m
		}
	}
	return name
}

func (b *Backend) latestModel() (latest *model) {
	for _, m := range b.models {
		if latest == nil || m.usedAt.After(latest.usedAt) {
			latest = m
		}
	}
	return latest
}

// resize estimates the cache's size anew. The reported size applies until calls contradict it.
func (m *model) resize(c modelapi.Cache) {
	m.reported = int(float64(c.Tokens) / m.tokenRatio.or(1))
	m.estimate, m.useless = m.evidence.estimate(m.reported)
	if c.Routed { // a router causes misses at any depth, and a smaller size would only leave its workers idle
		m.estimate, m.useless = max(m.estimate, m.reported), false
	}
	if c.Disabled {
		m.estimate, m.useless = 0, true
	}
	m.size = m.estimate
	if m.size > 0 {
		m.size = max(m.size, m.trial.size)
	}
	m.trim()
}

// match returns the cache of a call's model and what it holds of the prompt. The cache is nil if the backend has had no such call.
func (b *Backend) match(c *Call) (*model, match) {
	m := b.models[b.cacheOf(c.Model)]
	if m == nil {
		return nil, match{}
	}
	return m, b.usable(m.match(&c.Prompt), &c.Prompt)
}

// usable removes from a match what a call in flight keeps to itself.
func (b *Backend) usable(found match, p *llm.Prompt) match {
	if b.Exclusive && found.last != nil && found.last.running() && !found.continues(p) {
		return match{}
	}
	return found
}

// missing returns the tokens of a prompt that are not cached.
func (m match) missing(p *llm.Prompt) int { return max(p.Tokens-m.cached*llm.BlockTokens, 0) }

// Totals counts the tokens of the prompts that a backend has served.
type Totals struct {
	Prompt, Cached float64
	// Estimated is set if the latest response did not state its cached tokens.
	Estimated bool

	guessed float64 // the part of Cached that neither a size nor a hit supports
}

// HasHitRate reports whether there were prompts, and evidence for all but a tenth of their tokens.
func (t Totals) HasHitRate() bool { return t.guessed < t.Prompt/10 }

// View describes a backend's cache to operators.
type View struct {
	Totals
	// Size is the cache's size in tokens for the model that was used last, or 0 if it is unknown.
	Size int
	// Unused says why the size that the server reports is not in use. It is usually empty.
	Unused string
}

// View returns the state of the cache.
func (b *Backend) View() View {
	v := View{Totals: b.totals, Size: b.report.Tokens}
	if m := b.latestModel(); m != nil {
		v.Size = int(float64(m.estimate) * m.tokenRatio.or(1))
	}
	if v.Size == 0 {
		v.Unused = b.report.whyUnused()
	}
	return v
}

// average is the mean of the first averageWindow samples, and an exponentially weighted average from then on.
type average struct {
	value   float64
	samples int
}

const averageWindow = 32

func (a *average) add(sample float64) {
	a.samples = min(a.samples+1, averageWindow)
	a.value += (sample - a.value) / float64(a.samples)
}

// or returns the average, or a default if there is no sample.
func (a *average) or(unknown float64) float64 {
	if a.samples == 0 {
		return unknown
	}
	return a.value
}
