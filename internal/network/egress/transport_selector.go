package egress

import (
	"cmp"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// transportSelector picks the http.Transport for a host. Normally all hosts share one transport. When a connection goes
// silent, the next request must avoid that connection and the others to the same host, which are probably dead too. The host
// then gets a temporary fallback transport, which resolves the name again and opens new connections. Requests in flight are
// not disturbed, because the host may only be slow. A host also gets a fallback when a connection is retired.
//
// mu guards fallbacks and nextExpiry, so that attempts that fail together create only one fallback.
type transportSelector struct {
	build         func() *http.Transport
	main          *http.Transport
	metrics       *metrics
	fallbackCount atomic.Int64 // len(fallbacks), so that the common case takes no lock

	mu         sync.Mutex
	fallbacks  map[string]fallback
	nextExpiry time.Time // no fallback expires before this time; zero if there are none
}

type fallback struct {
	transport *http.Transport
	since     time.Time
	until     time.Time
}

const (
	// fallbackTTL is long enough for the main transport to detect and close its dead connections.
	fallbackTTL = pingAfter + pingTimeout + idleConnTimeout
	// evictionInterval is the minimum time between two evictions of a host. Without it, a host that always times out would
	// cost a new connection for each attempt.
	evictionInterval = 15 * time.Second
)

func newTransportSelector(build func() *http.Transport, m *metrics) *transportSelector {
	return &transportSelector{build: build, main: build(), metrics: m, fallbacks: make(map[string]fallback)}
}

// forHost returns the transport for a host, spelled as in the URL.
func (r *transportSelector) forHost(host string) *http.Transport {
	if r.fallbackCount.Load() == 0 {
		return r.main
	}
	now := time.Now()
	r.mu.Lock()
	expired := r.expire(now)
	t := r.current(host)
	r.mu.Unlock()
	closeIdle(expired)
	return t
}

// evictHost gives host a new fallback transport after a connection of the transport used went silent. It does nothing if
// host has already moved to another transport, or was evicted within evictionInterval.
func (r *transportSelector) evictHost(host string, used *http.Transport) {
	now := time.Now()
	r.mu.Lock()
	expired := r.expire(now)
	if d, ok := r.fallbacks[host]; r.current(host) == used && (!ok || now.Sub(d.since) >= evictionInterval) {
		expired = append(expired, r.replace(host, now)...)
		r.metrics.evictions.Inc()
	}
	r.mu.Unlock()
	closeIdle(expired)
}

// avoid keeps host from a transport that has a retired connection to it, for fallbackTTL from now.
func (r *transportSelector) avoid(host string, used *http.Transport) {
	now := time.Now()
	var replaced []*http.Transport
	r.mu.Lock()
	if r.current(host) == used {
		replaced = r.replace(host, now)
	} else if d, ok := r.fallbacks[host]; ok {
		d.until = now.Add(fallbackTTL)
		r.fallbacks[host] = d
	}
	r.mu.Unlock()
	closeIdle(replaced)
}

// replace gives host a new fallback, and returns the transport of any earlier one. The caller must hold r.mu.
func (r *transportSelector) replace(host string, now time.Time) (replaced []*http.Transport) {
	if d, ok := r.fallbacks[host]; ok {
		replaced = append(replaced, d.transport)
	}
	r.fallbacks[host] = fallback{transport: r.build(), since: now, until: now.Add(fallbackTTL)}
	r.fallbackCount.Store(int64(len(r.fallbacks)))
	r.nextExpiry = cmp.Or(r.nextExpiry, now.Add(fallbackTTL))
	return replaced
}

// current returns the transport that host uses now. The caller must hold r.mu.
func (r *transportSelector) current(host string) *http.Transport {
	if d, ok := r.fallbacks[host]; ok {
		return d.transport
	}
	return r.main
}

// expire removes the expired fallbacks and returns their transports. The caller must hold r.mu.
func (r *transportSelector) expire(now time.Time) (expired []*http.Transport) {
	if now.Before(r.nextExpiry) {
		return nil
	}
	r.nextExpiry = time.Time{}
	for host, d := range r.fallbacks {
		end := d.until
		if !now.Before(end) {
			expired = append(expired, d.transport)
			delete(r.fallbacks, host)
		} else if r.nextExpiry.IsZero() || end.Before(r.nextExpiry) {
			r.nextExpiry = end
		}
	}
	r.fallbackCount.Store(int64(len(r.fallbacks)))
	return expired
}

// closeIdle closes the transports' idle connections. Connections in use are closed later, at the latest by idleConnTimeout.
func closeIdle(list []*http.Transport) {
	for _, t := range list {
		t.CloseIdleConnections()
	}
}

func (r *transportSelector) closeIdle() {
	r.mu.Lock()
	all := []*http.Transport{r.main}
	for _, d := range r.fallbacks {
		all = append(all, d.transport)
	}
	r.mu.Unlock()
	closeIdle(all)
}
