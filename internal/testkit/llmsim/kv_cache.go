package llmsim

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	cacheTokens          = 32_000
	minTokens, maxTokens = 600, 1400              // the size of a call, distributed uniformly
	timePerToken         = 600 * time.Microsecond // for a call that runs alone
	halfSpeedBatch       = 32                     // the number of other running calls that doubles timePerToken
)

// A KVCache is the Limiter of an inference server, which limits concurrency and not a rate.
//
// A call holds its tokens in the cache until it completes, and calls take longer in a larger batch. A call that does not fit gets 429
// with Retry-After at once. Rejections and plain responses report the cache utilization in an ORCA header.
type KVCache struct {
	mu      sync.Mutex // guards the fields below
	sizes   *rand.Rand
	next    int // the size of the next call; kept until a call is admitted, so that rejections do not favor small calls
	used    int // tokens in the cache
	running int
}

// NewKVCache returns an empty cache. Every cache draws the same sequence of sizes.
func NewKVCache() *KVCache {
	return &KVCache{sizes: rand.New(rand.NewPCG(1, 1)), next: (minTokens + maxTokens) / 2}
}

// Admit implements Limiter. It sets the OutputTokens and the Generation of an admitted call.
func (k *KVCache) Admit(c *Call) *Rejection {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.used+k.next > cacheTokens {
		k.reportLoad(c.Header)
		return &Rejection{Header: http.Header{"Retry-After": {"1"}}, Body: `{"error": {"message": "the KV cache is full"}}` + "\n"}
	}
	tokens := k.next
	c.OutputTokens = tokens
	c.Generation = time.Duration(tokens*(halfSpeedBatch+k.running)) * timePerToken / halfSpeedBatch
	k.next = minTokens + k.sizes.IntN(maxTokens-minTokens+1)
	k.used += tokens
	k.running++
	c.release = func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.reportLoad(c.Header)
		k.used -= tokens
		k.running--
	}
	return nil
}

func (k *KVCache) reportLoad(h http.Header) {
	h.Set("Endpoint-Load-Metrics", fmt.Sprintf("TEXT named_metrics.kv_cache_usage_perc=%.3f", float64(k.used)/cacheTokens))
}

// ServeHTTP serves the cache without a Format, for the pilot. It treats all methods, paths and bodies alike.
func (k *KVCache) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // net/http detects a disconnect only after the body is read
	c := &Call{Header: w.Header()}
	c.Header.Set("Content-Type", "application/json")
	if rejection := k.Admit(c); rejection != nil {
		maps.Copy(c.Header, rejection.Header)
		w.WriteHeader(rejection.status())
		fmt.Fprint(w, rejection.Body)
		return
	}
	ctxtime.Sleep(r.Context(), c.Generation)
	c.finish()
	fmt.Fprintf(w, `{"model": "simulated", "usage": {"total_tokens": %d}}`+"\n", c.OutputTokens)
}
