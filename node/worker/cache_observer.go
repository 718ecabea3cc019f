package worker

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/promptcache"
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

// lendCredentials shows a request's headers to an observer that needs them. cache may be nil.
func lendCredentials(cache placement.CacheObserver, c *dispatch.Call) {
	if o, ok := cache.(placement.CredentialObserver); ok {
		o.Sending(c.Headers)
	}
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
