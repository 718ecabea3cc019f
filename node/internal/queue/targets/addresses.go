package targets

import (
	"context"
	"net/netip"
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

// addresses finds out which hosts are private or local. A name counts as public until DNS says otherwise, because that keeps
// the limit. The zero value is ready, and safe for concurrent use.
type addresses struct {
	mu      sync.Mutex // guards the fields below
	names   map[string]resolved
	pending []string
}

// reach says who shares the server at an address. A name has the widest reach of its addresses.
type reach int

const (
	public  reach = iota
	private       // it may be another server in each region
	local         // it is another server on each machine
)

type resolved struct {
	reach   reach
	askedAt time.Time
}

// parseHost returns the name in host[:port], and its address if it is one.
func parseHost(hostPort string) (string, netip.Addr) {
	name := strings.ToLower(strings.Trim(WithoutPort(hostPort), "[]."))
	addr, _ := netip.ParseAddr(name) // invalid for a name
	return name, addr.Unmap()
}

func reachOf(addr netip.Addr) reach {
	switch addr = addr.Unmap(); {
	case addr.IsLoopback() || addr.IsUnspecified():
		return local
	case !addr.IsGlobalUnicast() || addr.IsPrivate() || carrierRange.Contains(addr):
		return private
	}
	return public
}

// reach returns the reach of a host. It never waits for DNS.
func (a *addresses) reach(hostPort string) reach {
	name, addr := parseHost(hostPort)
	switch {
	case addr.IsValid():
		return reachOf(addr)
	case name == "localhost" || strings.HasSuffix(name, ".localhost"): // as in the URL of a Unix socket
		return local
	case name == "" || strings.HasPrefix(name, Wildcard): // an entry for many hosts
		return public
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	r, known := a.names[name]
	if a.names == nil || !known && len(a.names) >= maxNames {
		a.names = map[string]resolved{}
	}
	if time.Since(r.askedAt) >= nameTTL && len(a.pending) < maxNames {
		a.names[name] = resolved{r.reach, time.Now()}
		a.pending = append(a.pending, name)
	}
	return r.reach
}

// resolve looks up the names that reach has asked for, and reports whether one has changed.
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
			widest := local
			for _, addr := range found {
				widest = min(widest, reachOf(addr))
			}
			if err != nil || len(found) == 0 {
				r.askedAt = time.Now().Add(10*time.Second - nameTTL) // it is asked for again soon
			} else if widest != r.reach {
				r.reach = widest
				changed.Store(true)
			}
			a.names[name] = r
			return nil
		})
	}
	_ = lookups.Wait() // no lookup returns an error
	return changed.Load()
}
