package pool

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Many sites serve only their own host name, or redirect all that is not HTTPS. If a backend refuses or redirects a health request, the node
// therefore tries the host and the scheme of a request that the site has served. It keeps them for all backends while they do better.
// A host may be one tenant's, so a server error at all backends counts only if another host gets no page either.

const (
	// originRetry is how long an origin that has done no better is not tried again.
	originRetry = 10 * time.Minute
	// refusalsToWarn is how many health requests in a row must miss their page with one status before the node warns.
	refusalsToWarn = 3
)

// origin is how a client addresses a site. The zero origin is the backend's own address.
type origin struct{ host, scheme string }

// site is what the health requests to one target have in common.
type site struct {
	served  atomic.Pointer[origin] // of the latest request that was served
	earlier atomic.Pointer[origin] // of the latest one for another host
	// suspended is the origin that was replaced because of its server errors. It is adopted again once it is served.
	suspended atomic.Pointer[origin]

	mu             sync.Mutex // guards the fields below
	adopted, tried origin
	triedAt        time.Time
	ownRefused     bool // before any request was served
	// refusals counts the latest requests that have all missed their page with the status refusedWith.
	refusals, refusedWith int
	warned                map[int]bool // by status
}

func (r *Registry) siteOf(target string) *site {
	s, ok := r.sites.Load(target)
	if !ok {
		s, _ = r.sites.LoadOrStore(target, &site{warned: make(map[int]bool)})
	}
	return s.(*site)
}

// NoteServed records that a target has served a request with its client's host and scheme.
func (r *Registry) NoteServed(target, host, scheme string) {
	s := r.siteOf(target)
	if o := s.suspended.Load(); o != nil && o.host == host && s.suspended.CompareAndSwap(o, nil) {
		s.adopt(*o)
	}
	if latest := s.served.Load(); latest == nil || *latest != (origin{host, scheme}) {
		s.served.Store(&origin{strings.Clone(host), strings.Clone(scheme)})
		if latest != nil && latest.host != host {
			s.earlier.Store(latest)
		}
	}
}

// reach is how far a health request has got.
type reach int

const (
	refusedOrigin reach = iota // a 400 or a 421, or a close without a response
	missedPage                 // another 3xx or 4xx
	unexplained                // no origin would change the result
	failedPage                 // a 5xx
	reachedPage
)

func reachOf(out *dispatch.Outcome) reach {
	switch status := out.Status; {
	case status == http.StatusBadRequest, status == http.StatusMisdirectedRequest,
		status == 0 && (out.Class == job.ConnClosed || out.Class == job.ConnReset):
		return refusedOrigin
	case status == 0, status == http.StatusTooManyRequests:
		return unexplained
	case status >= http.StatusInternalServerError:
		return failedPage
	case status >= http.StatusMultipleChoices:
		return missedPage
	}
	return reachedPage
}

// sendAsSite sends a health request, and a second one if another origin may get further.
func (r *Registry) sendAsSite(ctx context.Context, c *check, request dispatch.Call) (dispatch.Outcome, pace.Signal) {
	s := r.siteOf(c.target)
	current := s.current()
	if c.keepsOwnHost() {
		current = origin{}
	}
	out, sig := r.send(ctx, c, current.applyTo(request))
	if reached := reachOf(&out); reached != unexplained && reached != reachedPage && !c.keepsOwnHost() {
		other, ok := s.alternative(current, reached, time.Now())
		if ok && (reached != failedPage || !r.passesAtPeer(ctx, c, current.applyTo(request))) {
			retried, retriedSig := r.send(ctx, c, other.applyTo(request))
			if further := reachOf(&retried); further > reached && further != unexplained {
				out, sig = retried, retriedSig
				if s.adopt(other); reached == failedPage {
					s.suspended.Store(&origin{current.host, current.scheme})
				}
			}
		}
	}
	if request.URL != "" && out.Status != 0 && s.countRefusal(&out) {
		advice := "check its spelling and its access rules"
		if reachOf(&out) == refusedOrigin {
			advice = "let the site accept the backend's address as a host, because checks lack the site's name until the first visit"
		}
		r.cfg.Logger.Warn("health_path gets a redirect or a client error, which counts as healthy",
			"target", c.target, "status", out.Status, "advice", advice)
	}
	return out, sig
}

func (c *check) keepsOwnHost() bool {
	return !strings.HasPrefix(c.address, "http://") || c.backend.APIKey != "" || c.hop != nil
}

// passesAtPeer reports whether another backend serves a health request, so that a failure is the fault of c's backend.
func (r *Registry) passesAtPeer(ctx context.Context, c *check, request dispatch.Call) bool {
	var peers []*check
	r.update(c.pool, func(p *pool, now time.Time) { peers = p.peerChecks(c.pool, c.member, now) })
	return slices.ContainsFunc(peers, func(peer *check) bool {
		if peer.keepsOwnHost() {
			return false
		}
		if request.URL != "" { // a health path is relative to the host
			peer.address = job.TargetOf(peer.address)
		}
		out, _ := r.send(ctx, peer, request)
		return reachOf(&out) == reachedPage
	})
}

func (o origin) applyTo(request dispatch.Call) dispatch.Call {
	if o != (origin{}) {
		request.Host = o.host
		request.Extra = []job.Header{{Name: "X-Forwarded-Host", Value: o.host}, {Name: "X-Forwarded-Proto", Value: o.scheme}}
	}
	return request
}

// current returns the origin of the next request. A site that has refused the backend's own address does not get that again once another is
// known, because each refusal may cost its operator a mail.
func (s *site) current() origin {
	s.mu.Lock()
	defer s.mu.Unlock()
	if served := s.served.Load(); s.ownRefused && served != nil {
		s.adopted, s.ownRefused = *served, false
	}
	return s.adopted
}

// alternative returns the origin to try after a request has not reached its page: the latest that was served, or else the backend's own
// address if the current origin was refused.
func (s *site) alternative(current origin, reached reach, now time.Time) (other origin, ok bool) {
	if reached == failedPage {
		return s.otherTenant(current)
	}
	served := s.served.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case served == nil:
		s.ownRefused = reached == refusedOrigin
		return other, false
	case *served != current:
		other = *served
	case reached != refusedOrigin:
		return other, false
	}
	if other == s.tried && now.Sub(s.triedAt) < originRetry {
		return other, false
	}
	s.tried, s.triedAt = other, now
	return other, true
}

// otherTenant returns the latest origin that was served with another host than current. The backend's own address is no tenant's, so its
// errors stand.
func (s *site) otherTenant(current origin) (other origin, ok bool) {
	for _, o := range [...]*origin{s.served.Load(), s.earlier.Load()} {
		if o != nil && o.host != current.host && current != (origin{}) {
			return *o, true
		}
	}
	return other, false
}

func (s *site) adopt(o origin) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.adopted, s.triedAt = o, time.Time{}
}

// countRefusal reports whether the node must warn now, which it does once for each status.
func (s *site) countRefusal(out *dispatch.Outcome) (warn bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if out.Status != s.refusedWith {
		s.refusals, s.refusedWith = 0, out.Status
	}
	if reachOf(out) >= unexplained || s.warned[out.Status] {
		return false
	}
	s.refusals++
	s.warned[out.Status] = s.refusals == refusalsToWarn
	return s.warned[out.Status]
}
