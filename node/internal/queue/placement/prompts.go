package placement

import (
	"cmp"
	"strings"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/mark"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Prompts provides the queue with the prompts of routes' calls. Their hashes are never stored. The zero Prompts is ready for use, and
// it is safe for concurrent use.
type Prompts struct {
	decoding contentcoding.Limiter

	mu sync.Mutex
	// waiting holds the calls whose clients wait. The stored request of such a call may lack its body.
	waiting map[job.ID]*promptcache.Call
}

// NeedsHash reports whether a call's prompt is worth hashing. One without a full block matters only for the choice among backends.
func NeedsHash(r *job.Request) bool {
	return r.Call.InputTokens >= llm.BlockTokens || r.Call.InputTokens > 0 && r.PoolID != ""
}

// NewPrompt describes a call. content is its decoded body, and may be nil.
func NewPrompt(r *job.Request, content []byte) *promptcache.Call {
	model, _, _ := strings.Cut(r.Call.Resource, " ") // a server has one cache for all service tiers and accounts
	c := &promptcache.Call{Model: cmp.Or(r.Call.Model, model), User: r.UserID, Priority: r.Priority, API: promptcache.APIOf(r.URL)}
	if c.Prompt = llm.HashPrompt(r.URL, content); c.Prompt.Tokens == 0 {
		c.Prompt.Tokens = min(int(r.Call.InputTokens), llm.BlockTokens)
	}
	c.Prompt.Salt(^xxhash.Sum64String(c.Model)) // LoRA adapters share a cache, but no prompt; the complement differs from a user's salt
	if mark.On(r) {
		c.Isolate()
	}
	return c
}

// Add records the call of a waiting client, until Remove. c may be nil.
func (p *Prompts) Add(id job.ID, c *promptcache.Call) {
	if c == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting == nil {
		p.waiting = make(map[job.ID]*promptcache.Call)
	}
	p.waiting[id] = c
}

// Remove undoes Add, unless another client has joined the job since.
func (p *Prompts) Remove(id job.ID, c *promptcache.Call) {
	if c == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting[id] == c {
		delete(p.waiting, id)
	}
}

// Of returns the prompt of a job. It returns nil unless the job is a route's call to a model, and also if p is nil.
func (p *Prompts) Of(j *job.Job) *promptcache.Call {
	r := &j.Request
	switch {
	case p == nil || r.Call == nil || r.Call.InputTokens == 0:
		return nil
	case !NeedsHash(r):
		return NewPrompt(r, nil)
	}
	p.mu.Lock()
	c := p.waiting[j.ID]
	p.mu.Unlock()
	if c != nil {
		return c
	}
	encoding, _ := r.Header("Content-Encoding")
	content, release := p.decoding.Content(r.Body, encoding)
	defer release()
	return NewPrompt(r, content)
}

// A CacheObserver follows an attempt for the model of its backend's prompt cache. The attempt's worker calls it.
type CacheObserver interface {
	// FirstToken reports the first output of a stream.
	FirstToken()
	// Ended reports the outcome, before the attempt's slot is freed.
	Ended(r promptcache.Result)
}
