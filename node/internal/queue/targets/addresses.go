package targets

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	maxNames      = 10_000
	nameTTL       = 5 * time.Minute
	lookupTimeout = 2 * time.Second
	maxLookups    = 16 // at a time
)

// carrierRange is the shared address space of RFC 6598, which VPNs use for private networks.
var carrierRange = netip.MustParsePrefix("100.64.0.0/10")

// addresses finds out which hosts are private. A name counts as public until DNS says otherwise, because that keeps
// the limit. The zero value is ready, and safe for concurrent use.
type addresses struct {
	mu      sync.Mutex // guards the fields below
	names   map[string]resolved
	pending []string
}

type resolved struct {
	private bool
	askedAt time.Time
}

// parseHost returns the name in host[:port], and its address if it is one.
func parseHost(hostPort string) (string, netip.Addr) {
	name := strings.ToLower(strings.Trim(WithoutPort(hostPort), "[]."))
	addr, _ := netip.ParseAddr(name) // invalid for a name
	return name, addr.Unmap()
}

// isLoopback reports whether a host is another server on each machine. The URL of a Unix socket has localhost.
func isLoopback(hostPort string) bool {
	name := strings.TrimSuffix(WithoutPort(hostPort), ".")
	if name == "localhost" || strings.HasSuffix(name, ".localhost") {
		return true
	}
	_, addr := parseHost(hostPort)
	return addr.IsLoopback() || addr.IsUnspecified()
}

func isPublic(addr netip.Addr) bool {
	return addr.IsGlobalUnicast() && !addr.IsPrivate() && !carrierRange.Contains(addr.Unmap())
}

// isPrivate reports whether a host may be another server in each region. It never waits for DNS.
func (a *addresses) isPrivate(hostPort string) bool {
	name, addr := parseHost(hostPort)
	switch {
	case addr.IsValid():
		return !isPublic(addr)
	case isLoopback(hostPort):
		return true
	case name == "" || strings.HasPrefix(name, Wildcard): // an entry for many hosts
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	r, known := a.names[name]
	if a.names == nil || !known && len(a.names) >= maxNames {
		a.names = map[string]resolved{}
	}
	if time.Since(r.askedAt) >= nameTTL && len(a.pending) < maxNames {
		a.names[name] = resolved{r.private, time.Now()}
		a.pending = append(a.pending, name)
	}
	return r.private
}

// resolve looks up the names that isPrivate has asked for, and reports whether one has changed.
func (a *addresses) resolve(ctx context.Context, lookup func(context.Context, string) ([]netip.Addr, error)) bool {
	a.mu.Lock()
	names := a.pending
	a.pending = nil
	a.mu.Unlock()
	var changed atomic.Bool
	var lookups errgroup.Group
	lookups.SetLimit(maxLookups)
	for _, name := range names {
		lookups.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
			defer cancel()
			found, err := lookup(ctx, name)
			a.mu.Lock()
			defer a.mu.Unlock()
			r := a.names[name]
			if err != nil || len(found) == 0 {
				r.askedAt = time.Now().Add(10*time.Second - nameTTL) // it is asked for again soon
			} else if private := !slices.ContainsFunc(found, isPublic); private != r.private {
				r.private = private
				changed.Store(true)
			}
			a.names[name] = r
			return nil
		})
	}
	_ = lookups.Wait() // no lookup returns an error
	return changed.Load()
}
