package forwarded

import (
	"net/http"
	"net/netip"
	"slices"
	"sync"
)

const (
	// manyClients is the number of clients for which an address must forward to count as a proxy.
	manyClients = 10
	maxSenders  = 256
)

// Unlisted detects a proxy that is missing from Proxies. The zero value is ready, and safe for concurrent use.
type Unlisted struct {
	mu       sync.Mutex
	clients  map[netip.Addr][]netip.Addr // by sender
	reported bool
}

// Observe returns the sender of a request if that is not in p and has forwarded for many clients. It does so only once.
func (u *Unlisted) Observe(p Proxies, c *Conn, r *http.Request) (proxy netip.Addr, found bool) {
	from, lines := c.senderOf(r).addr, r.Header["X-Forwarded-For"]
	if len(lines) == 0 || p.contains(from) || c.IsOwn(r) {
		return from, false
	}
	client := p.lastUntrusted(from, lines)
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.reported || slices.Contains(u.clients[from], client) {
		return from, false
	}
	if u.clients == nil || len(u.clients) > maxSenders {
		u.clients = make(map[netip.Addr][]netip.Addr)
	}
	u.clients[from] = append(u.clients[from], client)
	u.reported = len(u.clients[from]) >= manyClients
	return from, u.reported
}
