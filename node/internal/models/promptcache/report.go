package promptcache

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
)

const (
	// The time between two reports doubles from minReportInterval to maxReportInterval. A complete window asks for one sooner.
	minReportInterval, maxReportInterval = 5 * time.Second, 10 * time.Minute
	// windowCaches is the length of a window, in prompt tokens for each token of the cache. The calls in flight then matter little.
	windowCaches = 6
	// minCounted is the share of a window's tokens that a single server surely counts, although the node only estimates them.
	minCounted = 0.6
	// maxShortfall is how far the server's hit rate may lie below the one that the index predicts.
	maxShortfall = 0.3
	// Each window with fewer hits cuts 1/maxCuts from the size. windowsPerCut windows in a row that agree undo one cut.
	maxCuts, windowsPerCut = 4, 8
	// A hit rate that lies minSurplus above the prediction doubles the size. If the server counts over maxCounted times the node's
	// tokens, those hits may be those of other clients.
	minSurplus, maxCounted, maxDoublings = 0.1, 1.5, 8
)

// report is what a server states about its cache. The node trusts the size, and checks it against the server's counters if it has any.
type report struct {
	modelapi.Cache
	wanted   bool // the backend has had a long prompt
	askedAt  time.Time
	interval time.Duration

	window    window
	replicas  bool // the server has counted only a part of the latest window
	cuts      int
	doublings int
	agreeing  int // windows since cuts has changed
}

// window holds the server's counters and the node's totals at the start of a comparison.
type window struct {
	open         bool
	queried, hit float64
	totals       Totals
}

// trusted returns the report with the size that the counters support. Other clients, for example, take a part of a cache.
func (r *report) trusted() modelapi.Cache {
	c := r.Cache
	c.Tokens <<= r.doublings
	c.Tokens -= c.Tokens * r.cuts / maxCuts
	if r.replicas || r.Offloads {
		c.Tokens = 0
	}
	return c
}

// checksSize reports whether the counters check a size that is in use. They are better evidence than the times of calls.
func (r *report) checksSize() bool { return r.Queried > 0 && r.trusted().Tokens > 0 }

// whyUnused explains an index without a size, unless the server has reported none.
func (r *report) whyUnused() string {
	switch {
	case r.Disabled:
		return "the server has prefix caching turned off"
	case r.Tokens == 0:
		return ""
	case r.Offloads:
		return "the server also keeps prompts in other memory"
	case r.replicas:
		return "that cache sees only some of the calls; if the URL leads to several replicas or ranks, give each its own"
	}
	return "prompts miss the cache although they fit"
}

func (r *report) windowIsComplete(totals Totals) bool {
	return r.Tokens > 0 && r.Queried > 0 && totals.Prompt-r.window.totals.Prompt >= windowCaches*float64(r.Tokens)
}

// check compares the counters with the node's totals once a window is complete, and then opens the next.
func (r *report) check(totals Totals) {
	w := &r.window
	if restarted := r.Queried < w.queried; w.open && !restarted {
		if !r.windowIsComplete(totals) {
			return
		}
		r.compare(totals.Prompt-w.totals.Prompt, totals.Cached-w.totals.Cached, r.Queried-w.queried, r.Hit-w.hit)
	}
	*w = window{open: true, queried: r.Queried, hit: r.Hit, totals: totals}
}

// compare corrects the size by the tokens of a window: those that the node has sent and predicted to hit, and the server's counts.
func (r *report) compare(sent, predicted, queried, hit float64) {
	r.replicas = queried < minCounted*sent
	fewerHits := predicted/sent-hit/min(queried, sent) > maxShortfall // the misses of other clients do not count
	moreHits := hit/queried-predicted/sent > minSurplus && queried < maxCounted*sent
	switch {
	case r.replicas:
	case moreHits && r.cuts > 0:
		r.cuts--
	case moreHits:
		r.doublings = min(r.doublings+1, maxDoublings)
	case fewerHits && r.doublings > 0:
		r.doublings--
	case fewerHits && r.cuts < maxCuts: // without a size, the index predicts too many hits
		r.cuts, r.agreeing = r.cuts+1, 0
	case r.agreeing+1 < windowsPerCut:
		r.agreeing++
	default:
		r.cuts, r.agreeing = max(r.cuts-1, 0), 0
	}
}

// HadLongPrompt reports whether the backend has had a call that could be held.
func (b *Backend) HadLongPrompt() bool { return b.report.wanted }

// ReportDue reports whether the caller should now ask the server about its cache, and pass the result to SetReport.
func (b *Backend) ReportDue(now time.Time) bool {
	r := &b.report
	wait := r.interval
	if r.windowIsComplete(b.totals) {
		wait = minReportInterval
	}
	if !r.wanted || now.Sub(r.askedAt) < wait {
		return false
	}
	r.askedAt, r.interval = now, backoff.Next(r.interval, minReportInterval, maxReportInterval)
	return true
}

// SetReport records what the server reports about its cache. An empty report changes nothing, because the server may be too busy.
func (b *Backend) SetReport(c modelapi.Cache) {
	if c == (modelapi.Cache{}) {
		return
	}
	b.report.Cache = c
	b.report.check(b.totals)
	if m := b.latestModel(); m != nil && c.Tokens > 0 {
		b.models = map[string]*model{b.cacheOf(""): m}
	}
	for _, m := range b.models {
		m.resize(b.report.trusted())
	}
}
