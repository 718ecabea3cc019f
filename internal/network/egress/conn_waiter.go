package egress

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"time"
)

// errUseHTTP2 means that the host chose HTTP/2, so the request must go through a transport. Nothing has been sent.
var errUseHTTP2 = errors.New("the host uses HTTP/2")

// waiter is a request that waits for a TLS connection. The code that removes a waiter from hostConns.waiters sends it exactly one
// grant.
type waiter chan grant

type grant struct {
	conn *persistConn
	idle bool // conn has been idle, and must be activated
	err  error
}

// awaitTLS starts a dial and returns the first connection that becomes available, which may be one that another request has
// released. A host that limits its connections would otherwise stall the handshake while the pool keeps its connections idle.
// The dial outlives ctx, so that a handshake that takes longer than a request's timeout still serves a later request.
func (p *connPool) awaitTLS(ctx context.Context, a *attempt, to endpoint) grant {
	w := make(waiter, 1)
	if p.enqueue(to, w) {
		go p.dialFor(context.WithoutCancel(ctx), w, to, a.url.Host, a.client.transports.forHost(a.url.Host))
	}
	select {
	case g := <-w:
		return g
	case <-ctx.Done():
	}
	p.resolve(to, w, grant{})
	switch g := <-w; { // a connection may have been granted just as ctx ended
	case g.conn == nil:
	case !g.idle || g.conn.activate(time.Time{}):
		p.put(g.conn)
	default:
		_ = g.conn.Close()
	}
	return grant{err: ctx.Err()}
}

// enqueue adds a waiter and reports true. If the request need not wait after all, enqueue sends the grant instead.
func (p *connPool) enqueue(to endpoint, w waiter) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		w <- grant{err: net.ErrClosed}
		return false
	}
	switch h := p.hostEntry(to); {
	case time.Since(h.http2UsedAt) < idleConnTimeout: // nothing renews the refusal of onlyHTTP1
		w <- grant{err: errUseHTTP2}
	case len(h.idle) > 0:
		w <- grant{conn: p.popIdle(h), idle: true}
	default:
		h.waiters = append(h.waiters, w)
		return true
	}
	return false
}

// resolve sends g to w and reports true, unless w already has a grant. A nil w stands for the oldest waiter.
func (p *connPool) resolve(to endpoint, w waiter, g grant) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.hosts[to]
	if h == nil {
		return false
	}
	i := slices.IndexFunc(h.waiters, func(other waiter) bool { return w == nil || other == w })
	if i < 0 {
		return false
	}
	h.waiters[i] <- g
	h.waiters = slices.Delete(h.waiters, i, i+1)
	return true
}

// resolveAll ends the wait of all of a host's waiters with err. The caller must hold connPool.mu.
func (h *hostConns) resolveAll(err error) {
	for _, w := range h.waiters {
		w <- grant{err: err}
	}
	h.waiters = nil
}

// dialFor opens a TLS connection for w. If the host, spelled as in the URL, chooses HTTP/2, the transport gets the connection.
func (p *connPool) dialFor(ctx context.Context, w waiter, to endpoint, host string, transport *http.Transport) {
	c, secure, err := p.dialTLS(ctx, to)
	switch {
	case errors.Is(err, errUseHTTP2):
		p.markHTTP2(to)
	case err != nil:
		p.resolve(to, w, grant{err: err})
	case secure.ConnectionState().NegotiatedProtocol == alpnHTTP2:
		adoptHTTP2(transport, host, secure)
		p.markHTTP2(to)
	default:
		// Another waiter gets the connection as a new one. A request is resent after a stale idle connection, so a host that
		// closes every connection could otherwise cause an endless series of dials.
		g := grant{conn: newPersistConn(c, secure, to)}
		if !p.resolve(to, w, g) && !p.resolve(to, nil, g) {
			p.put(g.conn)
		}
	}
}

// markHTTP2 records that a host chose HTTP/2, and sends the host's waiters to the transport.
func (p *connPool) markHTTP2(to endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		h := p.hostEntry(to)
		h.http2UsedAt = time.Now()
		h.resolveAll(errUseHTTP2)
	}
}

// usesHTTP2 reports whether a host has chosen HTTP/2. The pool remembers the choice until the host has had no request for
// idleConnTimeout, which is also when the transport closes the host's connections.
func (p *connPool) usesHTTP2(to endpoint) (chosen, needsHTTP1 bool) {
	if !to.secure {
		return false, false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.hosts[to]
	if h == nil || h.http2UsedAt.IsZero() {
		return false, false
	}
	h.http2UsedAt = time.Now()
	return true, h.needsHTTP1
}

// requireHTTP1 records that a host has sent HTTP_1_1_REQUIRED.
func (p *connPool) requireHTTP1(to endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		h := p.hostEntry(to)
		h.http2UsedAt = time.Now()
		h.needsHTTP1 = true
	}
}
