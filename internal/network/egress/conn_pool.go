package egress

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/cafile"
)

// connPool is the connection pool for HTTP/1.1. It reuses the most recently used connection first, so that surplus
// connections reach the idle timeout and are closed.
//
// mu guards the fields below it. No blocking call is made while it is held.
type connPool struct {
	dialer         *dialer
	tls            *tls.Config
	authorities    *cafile.File
	maxHeaderBytes int64     // size limit of a response header
	maxIdle        int       // limit on idle connections across all hosts
	readers        sync.Pool // of *bufio.Reader, so that idle connections hold no buffer
	skipTrials     bool      // lets tests of reuse assume that each host keeps its connections

	encoders encoderPool

	mu         sync.Mutex
	hosts      map[endpoint]*hostConns
	idleCount  int // idle connections across all hosts
	sweepTimer *time.Timer
	closed     bool
}

// hostConns holds the idle connections to one endpoint, and the requests that wait for a connection.
type hostConns struct {
	idle        []*persistConn // longest idle first
	waiters     []waiter       // oldest first
	evictedAt   time.Time      // when evictHost last closed them
	http2UsedAt time.Time      // time of the last request, if the host chose HTTP/2; otherwise zero
	needsHTTP1  bool           // the host chose HTTP/2, and then sent HTTP_1_1_REQUIRED
	keepAlive   keepAlive
	pinning     pinning
}

// unused reports whether the pool may forget the host.
func (h *hostConns) unused(now time.Time) bool {
	empty := len(h.idle) == 0 && len(h.waiters) == 0 && h.pinning.expired(now)
	return empty && !h.keepAlive.closes(now) && now.Sub(h.evictedAt) >= evictionInterval && now.Sub(h.http2UsedAt) >= idleConnTimeout
}

// sweepInterval is how often the pool closes idle connections that have timed out or that the peer has closed.
const sweepInterval = 15 * time.Second

func newConnPool(cfg Config, d *dialer) *connPool {
	return &connPool{
		dialer: d, tls: poolTLSConfig(cfg.TLS), maxHeaderBytes: cfg.ResponseHeaderBytes, maxIdle: cfg.MaxIdleConns,
		hosts: make(map[endpoint]*hostConns), authorities: cfg.Authorities,
		readers: sync.Pool{New: func() any { return bufio.NewReaderSize(nil, readBufferBytes) }},
	}
}

// get returns a connection to an endpoint with the attempt's deadline set. It reuses an idle connection, which may still prove
// stale, or dials a new one. The error is errUseHTTP2 if the host chooses HTTP/2.
func (p *connPool) get(a *attempt, to endpoint) (_ *persistConn, reused bool, err error) {
	for {
		if err := a.abortErr(); err != nil {
			return nil, false, err
		}
		if pc := a.request.Private.take(a, to); pc != nil {
			return pc, true, nil
		}
		g := grant{conn: p.take(to, a.repeatable()), idle: true}
		if g.conn == nil {
			g = p.open(a, to)
		}
		switch {
		case g.err != nil:
			return nil, false, g.err
		case !g.idle:
			if err := g.conn.SetDeadline(a.deadline); err != nil {
				return nil, false, errors.Join(err, g.conn.Close())
			}
			return g.conn, false, nil
		case g.conn.activate(a.deadline):
			return g.conn, true, nil
		}
		_ = g.conn.Close()
	}
}

// open gets a connection for a request that found none idle. A plain request does not wait for another request's connection,
// because the host's kernel completes a TCP handshake even while the server accepts no more connections.
func (p *connPool) open(a *attempt, to endpoint) grant {
	ctx := a.Context
	if !a.deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, a.deadline)
		defer cancel()
	}
	if to.secure {
		return p.awaitTLS(ctx, a, to)
	}
	c, err := p.dialer.dial(ctx, "tcp", to.address, proxyHop{})
	if err != nil {
		return grant{err: err}
	}
	return grant{conn: newPersistConn(c, nil, to)}
}

// take returns an idle connection, or nil. For a request that cannot be repeated, it closes those that the host may be closing too.
func (p *connPool) take(to endpoint, repeatable bool) (pc *persistConn) {
	var toClose []*persistConn
	p.mu.Lock()
	switch h := p.hosts[to]; {
	case h == nil || len(h.idle) == 0:
	case !repeatable && !to.secure && !h.keepAlive.proven && !p.skipTrials:
		if !h.keepAlive.onTrial && time.Since(h.keepAlive.misledAt) > keepAliveMemory {
			p.startTrial(&h.keepAlive, p.popIdle(h))
		}
		toClose = p.popAllIdle(h)
	case repeatable || !h.mayCloseSoon():
		pc = p.popIdle(h)
	default:
		toClose = p.popAllIdle(h)
	}
	p.mu.Unlock()
	closeAll(toClose)
	return pc
}

// popIdle removes the most recently used of a host's idle connections. The caller must hold p.mu.
func (p *connPool) popIdle(h *hostConns) *persistConn {
	last := len(h.idle) - 1
	pc := h.idle[last]
	h.idle[last] = nil
	h.idle = h.idle[:last]
	p.idleCount--
	return pc
}

// popAllIdle removes a host's idle connections. The caller must hold p.mu, and close them after releasing it.
func (p *connPool) popAllIdle(h *hostConns) []*persistConn {
	idle := h.idle
	h.idle = nil
	p.idleCount -= len(idle)
	return idle
}

// put returns a connection to the pool. If the pool is full, it closes this or another idle connection.
func (p *connPool) put(pc *persistConn) {
	pc.markIdle(p)
	if surplus := p.addIdle(pc); surplus != nil {
		surplus.shutdown()
	}
}

// addIdle gives a connection to the oldest waiter, or adds it to the pool. It returns a connection that the caller must
// close, or nil.
func (p *connPool) addIdle(pc *persistConn) (surplus *persistConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return pc
	}
	h := p.hostEntry(pc.to)
	if pc.reused {
		h.keepAlive.proven, h.keepAlive.reused = true, true
	}
	if len(h.waiters) > 0 {
		h.waiters[0] <- grant{conn: pc, idle: true}
		h.waiters = slices.Delete(h.waiters, 0, 1)
		return nil
	}
	if len(h.idle) == maxIdleConnsPerHost || h.pinning.release(pc.lastReadAt()) {
		return pc
	}
	if p.idleCount >= p.maxIdle {
		surplus = p.evictOne()
	}
	h.idle = append(h.idle, pc)
	p.idleCount++
	return surplus
}

// hostEntry returns the entry for an endpoint, creating it if needed, and schedules a sweep. The caller must hold p.mu.
func (p *connPool) hostEntry(to endpoint) *hostConns {
	h := p.hosts[to]
	if h == nil {
		h = new(hostConns)
		p.hosts[to] = h
	}
	if p.sweepTimer == nil {
		p.sweepTimer = time.AfterFunc(sweepInterval, p.sweep)
	}
	return h
}

// evictOne removes and returns the longest-idle connection of an arbitrary host. The caller must hold p.mu.
func (p *connPool) evictOne() *persistConn {
	for _, h := range p.hosts {
		if len(h.idle) > 0 {
			pc := h.idle[0]
			h.idle = slices.Delete(h.idle, 0, 1)
			p.idleCount--
			return pc
		}
	}
	return nil
}

// remove closes a connection and removes it from the pool if it is idle.
func (p *connPool) remove(pc *persistConn) {
	p.mu.Lock()
	if h := p.hosts[pc.to]; h != nil {
		before := len(h.idle)
		h.idle = slices.DeleteFunc(h.idle, func(other *persistConn) bool { return other == pc })
		p.idleCount -= before - len(h.idle)
	}
	p.mu.Unlock()
	_ = pc.Close()
}

// evictHost closes the idle connections to an endpoint after one connection to it went silent, because the others are probably
// dead too. It acts at most once per evictionInterval, so that a merely slow target does not lose its connections
// repeatedly.
func (p *connPool) evictHost(to endpoint) {
	now := time.Now()
	var toClose []*persistConn
	p.mu.Lock()
	if h := p.hosts[to]; h != nil && len(h.idle) > 0 && now.Sub(h.evictedAt) >= evictionInterval {
		toClose, h.evictedAt = p.popAllIdle(h), now
		p.dialer.metrics.evictions.Inc()
	}
	p.mu.Unlock()
	closeAll(toClose)
}

// closeIdle closes the idle connections to an endpoint that has closed one under a request. A server that stops closes them all,
// and a retry on each of them would make it look dead while it still accepts new ones.
func (p *connPool) closeIdle(to endpoint) {
	var toClose []*persistConn
	p.mu.Lock()
	if h := p.hosts[to]; h != nil {
		k := &h.keepAlive
		if k.proven && !k.reused {
			k.misledAt = time.Now()
		}
		*k = keepAlive{closedAt: time.Now(), misledAt: k.misledAt}
		toClose = p.popAllIdle(h)
	}
	p.mu.Unlock()
	closeAll(toClose)
}

// sweep closes connections that have been idle too long or that the peer has closed. It deletes the entries of hosts that
// are no longer in use.
func (p *connPool) sweep() {
	now := time.Now()
	var toClose []*persistConn
	p.mu.Lock()
	for to, h := range p.hosts {
		h.idle = slices.DeleteFunc(h.idle, func(pc *persistConn) bool {
			idle, stale := pc.sinceLastRead(), pc.stale()
			h.keepAlive.observe(idle, !stale, now)
			old := stale || idle >= idleConnTimeout || pc.retired.Load()
			if old {
				toClose = append(toClose, pc)
			}
			return old
		})
		if h.unused(now) {
			delete(p.hosts, to)
		}
	}
	p.idleCount -= len(toClose)
	if p.sweepTimer = nil; len(p.hosts) > 0 {
		p.sweepTimer = time.AfterFunc(sweepInterval, p.sweep)
	}
	p.mu.Unlock()
	for _, pc := range toClose {
		pc.shutdown()
	}
}

// close closes all idle connections. Connections that are returned later are closed too.
func (p *connPool) close() {
	var toClose []*persistConn
	p.mu.Lock()
	p.closed = true
	for _, h := range p.hosts {
		toClose = append(toClose, h.idle...)
		h.resolveAll(net.ErrClosed)
	}
	clear(p.hosts)
	p.idleCount = 0
	if p.sweepTimer != nil {
		p.sweepTimer.Stop()
	}
	p.mu.Unlock()
	closeAll(toClose)
}

func closeAll(list []*persistConn) {
	for _, pc := range list {
		_ = pc.Close()
	}
}
