package egress

import "time"

const (
	// minKeepAlive is how long any host is assumed to keep an idle connection, and usualKeepAlive one that has closed none.
	minKeepAlive, usualKeepAlive = time.Second, 2 * time.Second
	// keepAliveMemory is how long the pool remembers that a host closes idle connections.
	keepAliveMemory = 10 * time.Minute
	// keepAliveTrial is how long an idle connection must stay open to show that its host keeps connections at all.
	keepAliveTrial = 250 * time.Millisecond
)

// keepAlive learns how long a host keeps an idle connection. Many close it unannounced, uvicorn after 5 s and gunicorn after 2 s. A POST
// that crosses the close fails, and cannot be sent again, because the host may have read it.
type keepAlive struct {
	longest  time.Duration // the longest idle time after which a connection was still open
	closedAt time.Time     // when the host was last seen to close one
	proven   bool          // the host has responded twice on one connection, or has passed a trial
	reused   bool          // it has responded twice
	onTrial  bool
	misledAt time.Time // when a request last failed after a trial alone; uWSGI passes one if its clean-up is slow
}

// observe records whether a connection was open after an idle time.
func (k *keepAlive) observe(idle time.Duration, open bool, now time.Time) {
	if open {
		k.longest = max(k.longest, idle)
	} else {
		k.longest, k.closedAt = min(k.longest, idle), now
	}
}

func (k *keepAlive) closes(now time.Time) bool { return now.Sub(k.closedAt) < keepAliveMemory }

// covers reports whether the host surely keeps a connection beyond an idle time. The margin allows for the network, and for a busy
// server that once closed a connection late.
func (k *keepAlive) covers(idle time.Duration) bool {
	assumed := minKeepAlive
	if k.closedAt.IsZero() {
		assumed = usualKeepAlive
	}
	return idle < max(k.longest, assumed)*3/4
}

// mayCloseSoon reports whether the host may be about to close even the newest idle connection. A TLS connection is expensive, so it is
// suspected only at a host that has closed one before. The caller must hold the pool's lock.
func (h *hostConns) mayCloseSoon() bool {
	newest, k := h.idle[len(h.idle)-1], &h.keepAlive
	idle := newest.sinceLastRead()
	if k.covers(idle) {
		return false
	}
	now := time.Now()
	for _, pc := range [...]*persistConn{h.idle[0], newest} {
		k.observe(pc.sinceLastRead(), !pc.stale(), now)
	}
	return !k.covers(idle) && (newest.secure == nil || k.closes(now))
}

// startTrial finds out whether a host keeps connections, without risking a request. uWSGI closes each one unannounced, just after its
// response. The trial then closes pc, because a host with one thread serves no other connection until then. The caller must hold p.mu.
func (p *connPool) startTrial(k *keepAlive, pc *persistConn) {
	k.onTrial = true
	time.AfterFunc(keepAliveTrial-pc.sinceLastRead(), func() {
		open := pc.activate(time.Time{}) && pc.healthy()
		p.mu.Lock()
		k.proven, k.onTrial = k.proven || open, false
		p.mu.Unlock()
		_ = pc.Close()
	})
}
