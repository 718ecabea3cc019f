package worker

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
)

// observeCache returns the observer of the request that is about to be sent, or nil if nothing follows its prompt.
func (r *jobRun) observeCache() placement.CacheObserver {
	if r.member == nil {
		return r.turn.ObserveCache(r.call.Headers)
	}
	return r.member.Lease.CacheObserver()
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
