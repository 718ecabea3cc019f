package llmsim

import (
	"cmp"
	"container/list"
	"context"
	"hash/maphash"
	"slices"
	"sync"
	"time"
)

// An Engine has no tokenizer, and caches prompts in the blocks of Mooncake's traces.
const (
	BytesPerToken = 4
	BlockTokens   = 512
)

// The times are estimates for a model of 8 billion parameters on an A100. They were not measured on a GPU.
const (
	weightsTime = 12 * time.Millisecond // of each step
	prefillTime = 90 * time.Microsecond // for each prompt token that a step computes
	contextTime = 85 * time.Nanosecond  // for each token of context that a step reads to generate output

	prefillChunk = 8192 // the most prompt tokens in a step

	tokensPerEvent = 16 // after the first token; an event for each would cost more CPU time than the balancer under test
)

// EngineOptions configure an Engine.
type EngineOptions struct {
	CacheTokens  int     // 0 means 400,000
	Slots        int     // the most calls in a step; 0 means 256
	Speed        float64 // simulated seconds in a real one; 0 means 1
	APIKey       string  // if set, the paths under /v1 require it
	CachedTokens bool    // the usage reports cached tokens
	Metrics      bool    // GET /metrics exists
}

// An Engine is an inference server that schedules as vLLM does: in arrival order, with continuous batching, chunked prefill and a
// prefix cache. Unlike a [KVCache], it queues a call that does not fit. It reserves the output's space at once, so it never preempts.
//
// It is an [net/http.Handler]. It runs on timers, so it needs no Close and works under testing/synctest.
type Engine struct {
	options EngineOptions
	seed    maphash.Seed

	mu               sync.Mutex // guards the fields below
	cache            prefixCache
	waiting, running []*sequence
	stepEnd          time.Time // zero while the engine is idle
	totals           Totals
}

// Totals count the calls that an Engine has completed.
type Totals struct{ Calls, PromptTokens, CachedTokens int }

// A sequence is a call inside an Engine.
type sequence struct {
	ctx            context.Context
	blocks         []uint64 // for each full block of the prompt, a hash of the text up to its end
	prompt, output int      // tokens
	events         chan int // the number of tokens in each event; never blocks, and is closed after the last

	cached, computed    int // prompt tokens
	generated, reported int // output tokens
}

// NewEngine returns an idle Engine with an empty cache.
func NewEngine(o EngineOptions) *Engine {
	o.CacheTokens, o.Slots, o.Speed = cmp.Or(o.CacheTokens, 400_000), cmp.Or(o.Slots, 256), cmp.Or(o.Speed, 1)
	return &Engine{options: o, seed: maphash.MakeSeed(), cache: prefixCache{
		capacity: o.CacheTokens / BlockTokens, users: map[uint64]int{}, unpinned: map[uint64]*list.Element{},
	}}
}

// Totals returns the totals so far, even if the responses do not report cached tokens.
func (e *Engine) Totals() Totals {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.totals
}

func (e *Engine) newSequence(ctx context.Context, prompt []byte, output int) *sequence {
	const size = BlockTokens * BytesPerToken
	s := &sequence{ctx: ctx, prompt: promptTokens(prompt), output: output, events: make(chan int, 2+output/tokensPerEvent)}
	var hash maphash.Hash
	hash.SetSeed(e.seed)
	for end := size; end <= len(prompt); end += size {
		hash.Write(prompt[end-size : end])
		s.blocks = append(s.blocks, hash.Sum64())
	}
	return s
}

func promptTokens(prompt []byte) int { return max(1, len(prompt)/BytesPerToken) }

func (s *sequence) privateBlocks() int {
	return (s.prompt+s.output+BlockTokens-1)/BlockTokens - len(s.blocks)
}

func (s *sequence) aborted() bool { return s.ctx.Err() != nil }

func (e *Engine) submit(s *sequence) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.waiting = append(e.waiting, s)
	if e.stepEnd.IsZero() {
		e.stepEnd = time.Now()
		time.AfterFunc(0, e.advance)
	}
}

// advance runs the steps that are due. A late timer causes several, so a busy machine does not slow the engine down.
func (e *Engine) advance() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for now := time.Now(); !e.stepEnd.After(now); {
		e.running = slices.DeleteFunc(e.running, e.endStep)
		duration := e.startStep()
		if len(e.running) == 0 {
			e.stepEnd = time.Time{}
			return
		}
		e.stepEnd = e.stepEnd.Add(time.Duration(float64(duration) / e.options.Speed))
	}
	time.AfterFunc(time.Until(e.stepEnd), e.advance)
}

// startStep divides a chunk of prefill among the running calls, and then among those that it can admit. It returns the step's duration.
func (e *Engine) startStep() time.Duration {
	e.waiting = slices.DeleteFunc(e.waiting, (*sequence).aborted)
	duration, budget := weightsTime, prefillChunk
	for i := 0; i < len(e.running) || budget > 0 && e.admitNext(); i++ {
		s := e.running[i]
		tokens := min(s.prompt-s.computed, budget)
		s.computed += tokens
		budget -= tokens
		duration += time.Duration(tokens) * prefillTime
		if s.computed == s.prompt {
			duration += time.Duration(s.prompt+s.generated) * contextTime
		}
	}
	return duration
}

// admitNext moves the oldest waiting call into the batch, and reports whether there was one that fits.
func (e *Engine) admitNext() bool {
	if len(e.waiting) == 0 || len(e.running) == e.options.Slots {
		return false
	}
	s := e.waiting[0]
	hits, ok := e.cache.pin(s.blocks, s.privateBlocks())
	if ok {
		s.cached = min(hits*BlockTokens, s.prompt-1) // the last token yields the first output, so it is always computed
		s.computed = s.cached
		e.waiting, e.running = e.waiting[1:], append(e.running, s)
	}
	return ok
}

// endStep generates a token if the prompt is computed. It reports whether the call leaves the batch.
func (e *Engine) endStep(s *sequence) bool {
	if s.computed == s.prompt {
		s.generated++
		if s.generated%tokensPerEvent == 1 || s.generated == s.output {
			s.events <- s.generated - s.reported
			s.reported = s.generated
		}
	}
	switch {
	case s.generated == s.output:
		e.totals.Calls++
		e.totals.PromptTokens += s.prompt
		e.totals.CachedTokens += s.cached
		close(s.events)
	case !s.aborted():
		return false
	}
	e.cache.unpin(s.blocks, s.privateBlocks())
	return true
}
