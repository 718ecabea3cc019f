package egress

import (
	"net/http"
	"strings"
	"time"
)

const (
	// minStarvation is the wait that never makes a new connection overdue.
	minStarvation = 100 * time.Millisecond
	// pinningMemory is how long the pool keeps no connections to a host that pins its workers.
	pinningMemory = time.Minute
	// releaseInterval is the least mean time between two closes. Each takes a local port for a minute, and Linux has 28,000.
	releaseInterval = 4 * time.Millisecond
)

// pinning learns whether a kept-alive connection holds one of a host's workers, as in Apache's prefork module and in Puma. A new
// connection then starves while the others are idle or reused. The pool closes such a host's connections after each response, so that
// it serves the requests of all pools and nodes in their order. TLS hosts are exempt; see awaitTLS.
//
// If a web request on a new connection is overdue, the pool closes connections for a short trial. A response during the trial
// confirms the suspicion. A later one only shows that the request is slow.
type pinning struct {
	slowest      time.Duration // a decaying maximum of the time until a response
	reusedAt     time.Time     // when the request began that a reused connection answered last
	releaseUntil time.Time
	releasedAt   time.Time // lags up to a second, which allows a burst of closes
}

func (w *pinning) patience() time.Duration { return 2*w.slowest + minStarvation }

// expired reports whether the pool may forget what it has learned.
func (w *pinning) expired(now time.Time) bool {
	return now.After(w.releaseUntil) && now.Sub(w.reusedAt) > pinningMemory
}

// release reports whether to close a connection instead of keeping it, and counts the close.
func (w *pinning) release(now time.Time) bool {
	credit := min(now.Sub(w.releasedAt), time.Second)
	if !now.Before(w.releaseUntil) || credit < releaseInterval {
		return false
	}
	w.releasedAt = now.Add(releaseInterval - credit)
	return true
}

// starvationWatch follows the first request of a connection until its response begins. The pool's lock guards it.
type starvationWatch struct {
	timer    *time.Timer // nil once the request has ended
	trialEnd time.Time
}

// watchStarvation starts a trial once a new connection is overdue while others are idle or have overtaken it.
func (p *connPool) watchStarvation(pc *persistConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	watch := &pc.starvation
	watch.timer = time.AfterFunc(minStarvation, func() {
		var toClose []*persistConn
		p.mu.Lock()
		switch h, waited := p.hosts[pc.to], time.Since(pc.created); {
		case watch.timer == nil:
		case h == nil, h.pinning.slowest == 0, waited < h.pinning.patience(), len(h.idle) == 0 && !h.pinning.reusedAt.After(pc.created):
			watch.timer.Reset(waited / 4)
		default:
			watch.trialEnd = time.Now().Add(h.pinning.patience())
			if watch.trialEnd.After(h.pinning.releaseUntil) {
				h.pinning.releaseUntil = watch.trialEnd
			}
			toClose = p.popAllIdle(h)
		}
		p.mu.Unlock()
		closeAll(toClose)
	})
}

// observePinning learns from the start of a plain HTTP response, and ends any watch. resp is nil after a failure.
func (p *connPool) observePinning(a *attempt, resp *http.Response) {
	const decay = 256 // responses
	// Apache gets no trial. It pins for 5 s, and a node cannot see that its idle connections starve those of another node.
	pc, apache := a.pooled, resp != nil && isApache(resp.Header)
	if pc.to.secure || !apache && !a.isWeb() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	watch := pc.starvation
	if pc.starvation = (starvationWatch{}); watch.timer != nil {
		watch.timer.Stop()
	}
	if resp == nil || p.closed {
		return
	}
	w, now := &p.hostEntry(pc.to).pinning, pc.lastReadAt()
	starved := now.Before(watch.trialEnd)
	if starved || apache {
		w.releaseUntil = now.Add(pinningMemory)
	}
	if a.reused {
		w.reusedAt = a.start
	}
	if mayHaveStarved := !a.reused && watch.trialEnd.IsZero() && w.reusedAt.After(pc.created); !starved && !mayHaveStarved {
		w.slowest = max(now.Sub(a.start), w.slowest-w.slowest/decay)
	}
}

func (a *attempt) isWeb() bool { return a.request.HangUp != nil }

func isApache(h http.Header) bool {
	server := h["Server"]
	return len(server) > 0 && (server[0] == "Apache" || strings.HasPrefix(server[0], "Apache/"))
}
