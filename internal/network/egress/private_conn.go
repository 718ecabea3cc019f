package egress

import (
	"strings"
	"sync"
	"time"
)

// NTLM and Negotiate authenticate a connection, and not a request. A connection that has carried such a header therefore never returns to
// the pool, where the next client would inherit the login.

// authenticatesConn reports whether a header field may log its connection in.
func authenticatesConn(name, value string) bool {
	const authorization = "Authorization"
	if len(name) != len(authorization) || !strings.EqualFold(name, authorization) {
		return false
	}
	value = strings.TrimSpace(value)
	hasScheme := func(scheme string) bool {
		return len(value) >= len(scheme) && strings.EqualFold(value[:len(scheme)], scheme)
	}
	return hasScheme("NTLM") || hasScheme("Negotiate") || hasScheme("Kerberos")
}

// PrivateConn keeps such a connection for the later requests of one client. The zero value is ready for use. It is safe for concurrent
// use, and a nil PrivateConn keeps nothing.
type PrivateConn struct {
	mu     sync.Mutex
	pool   *connPool // of conn; pools differ in their addresses and TLS settings
	conn   *persistConn
	expiry *time.Timer
}

// take returns the connection, ready for an attempt, if it leads to the given endpoint. Otherwise it returns nil.
func (p *PrivateConn) take(a *attempt, to endpoint) *persistConn {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	pc := p.conn
	if pc == nil || pc.to != to || p.pool != a.client.pool {
		return nil
	}
	p.conn = nil
	if running := p.expiry.Stop(); running && pc.activate(a.deadline) {
		return pc
	}
	_ = pc.Close()
	return nil
}

// put keeps a connection in place of any earlier one.
func (p *PrivateConn) put(pool *connPool, pc *persistConn) {
	if p == nil {
		pc.shutdown()
		return
	}
	pc.markIdle(pool)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn != nil {
		p.expiry.Stop()
		p.conn.closeFunc()
	}
	p.pool, p.conn, p.expiry = pool, pc, time.AfterFunc(idleConnTimeout, pc.closeFunc)
}
