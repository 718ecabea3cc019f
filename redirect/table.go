package redirect

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/redirect/internal/tour"
)

// smoothing is the weight of a new sample in the moving average of a latency.
const smoothing = 0.3

// endpoint is what is known about one node of another region.
type endpoint struct {
	url      string
	live     bool
	unready  bool          // the node itself has responded that it is not ready
	latency  time.Duration // moving average of the probes' round trips
	measured time.Time     // last probe that succeeded or had a load; zero if there was none
	heard    time.Time     // last response of any kind
	load     string        // LoadHeader of the last probe
	err      string        // why the node is not live

	protocol protocol.Version // of the last response to a probe

	probing    bool          // a background probe is in flight
	sinceProbe time.Duration // since the start of the last one
	silence    time.Duration // how long probes have gone unanswered
	requests   map[*openRequest]struct{}
	// unlisted marks a node that discovery has dropped. It is never live, and is kept while it has open requests.
	unlisted bool

	learned bool       // the region has named it, and the provider has not
	members memberList // of its last signed response
	hidden  bool       // it is probed, but neither used nor shown; see review
}

func newEndpoint(url string) *endpoint {
	return &endpoint{url: url, err: "not probed yet", requests: make(map[*openRequest]struct{})}
}

// table holds the other regions and the state of their nodes. It is safe for concurrent use.
type table struct {
	wasLive    atomic.Bool // a region has been live at some time
	discovered atomic.Bool // replace has been called
	learns     bool        // Config.ListsSeeds

	mu           sync.Mutex // guards the fields below and the endpoints
	regions      map[string][]*endpoint
	discoveryErr string
}

// replace installs a provider's list without the region self. Nodes that stay in the list keep their state.
func (t *table) replace(list []Region, self string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := make(map[string][]*endpoint, len(list))
	for _, r := range list {
		if r.Name == self {
			continue
		}
		next[r.Name] = nil
		for _, url := range r.URLs {
			e := t.find(r.Name, url)
			if e == nil {
				e = newEndpoint(url)
			}
			e.unlisted = false
			e.learned = false
			next[r.Name] = append(next[r.Name], e)
		}
		for _, e := range t.regions[r.Name] {
			if e.learned {
				next[r.Name] = append(next[r.Name], e)
			}
		}
	}
	for region, nodes := range t.regions {
		for _, e := range nodes {
			if len(e.requests) > 0 && !slices.Contains(next[region], e) {
				e.unlisted, e.live = true, false
				next[region] = append(next[region], e)
			}
		}
	}
	t.regions, t.discoveryErr = next, ""
	for region := range next {
		t.review(region)
	}
	t.discovered.Store(true)
}

// discoveryFailed records the provider's error and reports whether it differs from the previous one.
func (t *table) discoveryFailed(err error) (changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	changed, t.discoveryErr = t.discoveryErr != err.Error(), err.Error()
	return changed
}

func (t *table) find(region, url string) *endpoint {
	for _, e := range t.regions[region] {
		if e.url == url {
			return e
		}
	}
	return nil
}

// update edits a node's state, if the node is still listed. It reports whether that made the region live or not live.
func (t *table) update(region, url string, edit func(*endpoint)) (changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.find(region, url)
	if e == nil {
		return false
	}
	isLive := func(e *endpoint) bool { return e.live }
	before := slices.ContainsFunc(t.regions[region], isLive)
	responded, members := e.responds(), e.members
	edit(e)
	if e.responds() != responded || e.members.id != members.id || !slices.Equal(e.members.urls, members.urls) {
		t.review(region)
	}
	if e.live {
		t.wasLive.Store(true)
	}
	return before != slices.ContainsFunc(t.regions[region], isLive)
}

// isLive reports whether a node is listed and live.
func (t *table) isLive(n nodeAddr) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.find(n.region, n.url)
	return e != nil && e.live
}

// observe records a successful probe. The average and the sample are kept within a factor of two of each other, so that
// one slow probe does not make a near region look far.
func (e *endpoint) observe(roundTrip time.Duration, now time.Time) {
	if e.measured.IsZero() {
		e.latency = roundTrip
	}
	sample := min(roundTrip, 2*e.latency+time.Millisecond)
	e.latency = min(e.latency+time.Duration(smoothing*float64(sample-e.latency)), 2*sample)
	e.live, e.measured, e.heard, e.silence, e.err = !e.unlisted, now, now, 0, ""
}

// comparePreference orders the nodes of a region: live ones with a heartbeat, other live ones, others that respond, then the
// rest, then the hidden ones. Within each group the nearest comes first.
func comparePreference(a, b *endpoint) int {
	return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.latency, b.latency))
}

func (e *endpoint) responds() bool { return e.live || e.unready }

func (e *endpoint) rank() int {
	switch {
	case e.hidden:
		return 4
	case !e.responds():
		return 3
	case !e.live:
		return 2
	case e.sinceProbe > heartbeatInterval:
		return 1
	default:
		return 0
	}
}

// snapshot returns the listed nodes of every region in order of preference.
func (t *table) snapshot() map[string][]endpoint {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make(map[string][]endpoint, len(t.regions))
	for name, endpoints := range t.regions {
		list := make([]endpoint, 0, len(endpoints))
		for _, e := range slices.SortedStableFunc(slices.Values(endpoints), comparePreference) {
			if !e.unlisted && !e.hidden {
				list = append(list, *e)
			}
		}
		all[name] = list
	}
	return all
}

// candidates returns the live regions.
func (t *table) candidates() []tour.Candidate {
	var live []tour.Candidate
	for name, nodes := range t.snapshot() {
		if len(nodes) > 0 && nodes[0].live {
			live = append(live, tour.Candidate{Name: name, Latency: nodes[0].latency})
		}
	}
	return live
}

// status returns the regions, live ones first and nearest first, and the provider's last error.
func (t *table) status(now time.Time) (list []RegionStatus, discoveryErr string) {
	all := t.snapshot()
	list = make([]RegionStatus, 0, len(all))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		list = append(list, statusOf(name, all[name], now))
	}
	rank := []State{Live, Down, Asleep}
	slices.SortStableFunc(list, func(a, b RegionStatus) int {
		return cmp.Or(slices.Index(rank, a.State)-slices.Index(rank, b.State), cmp.Compare(a.LatencyMS, b.LatencyMS))
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	return list, t.discoveryErr
}
