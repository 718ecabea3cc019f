package worker

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
)

// cacheObserver returns the observer of the run's current request, or nil if nothing follows its prompt.
func (r *jobRun) cacheObserver() placement.CacheObserver {
	if r.member == nil {
		return r.turn.CacheObserver()
	}
	if lease, ok := r.member.Lease.(exchange); ok {
		return lease.CacheObserver()
	}
	return nil
}

// observeCache is cacheObserver for a request that is about to be sent. It shows the headers to an observer that needs them.
func (r *jobRun) observeCache() placement.CacheObserver {
	cache := r.cacheObserver()
	if o, ok := cache.(placement.CredentialObserver); ok {
		o.Sending(r.call.Headers)
	}
	return cache
}

// cacheResult describes a request that has ended. body may be nil.
func cacheResult(out *dispatch.Outcome, body *llm.Reader) promptcache.Result {
	r := promptcache.Result{Served: out.Class == "" && out.Status == http.StatusOK}
	if body == nil {
		return r
	}
	if events := body.Events(); events > 1 { // most streams report no usage
		r.Output = float64(events)
	}
	if u, ok := body.Usage(); ok {
		r.Prompt, r.Output = u.Input+body.CacheRead(), u.Output
		r.Cached, r.HasCached = body.CacheHits()
	}
	return r
}
