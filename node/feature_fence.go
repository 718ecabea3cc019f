package node

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"sync/atomic"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fence"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// addFence keeps the requests of user tokens away from the backends of routes with users or isolate_users.
func (n *Node) addFence(p *parts) error {
	var latest atomic.Pointer[fence.Fence] // reused, because each Fence has its own connections
	p.fence = func() *fence.Fence {
		f, backends := latest.Load(), p.fencedBackends(n.currentRoutes())
		if len(backends) == 0 {
			return nil
		}
		if !f.Has(backends) {
			f = fence.New(fence.Network{LookupIP: n.deps.LookupIP, InterfaceAddrs: net.InterfaceAddrs}, backends)
			latest.Store(f)
		}
		return f
	}
	p.register(feature{name: "fence", configure: func(c *api.Config) {
		c.CheckConfined = func(q *job.Request) error { return checkConfined(q, n.currentRoutes(), p.fence()) }
	}})
	return nil
}

// confine returns the context for a request that the node sends for a user token.
func (p *parts) confine(ctx context.Context) context.Context { return fence.NewContext(ctx, p.fence()) }

func (p *parts) confineSession(ctx context.Context, id string) context.Context {
	if auth.IsUserSession(id) {
		return p.confine(ctx)
	}
	return ctx
}

// fencedBackends returns the sorted backends that a user token reaches only through a route.
func (p *parts) fencedBackends(routes routing.Table) (backends []fence.Backend) {
	for _, route := range routes {
		if !route.RestrictsUsers() {
			continue
		}
		var keyless []string
		switch owner := routes[route.Pool]; {
		case route.Pool == "":
			keyless = []string{route.URL}
		case owner == nil || owner.Backends == nil:
			keyless = p.pools.Addresses(route.Pool)
		default:
			for _, b := range owner.Backends {
				if b.Socket() == "" { // no URL leads to a socket
					backends = append(backends, fence.Backend{Route: route.Name, URL: b.URL, HasKey: b.APIKey != ""})
				}
			}
		}
		if route.Anonymous { // a job's call there would not count as its user's
			keyless = append(keyless, p.listenURLs(route.Listen)...)
		}
		for _, u := range keyless {
			backends = append(backends, fence.Backend{Route: route.Name, URL: u})
		}
	}
	slices.SortStableFunc(backends, func(a, b fence.Backend) int { return cmp.Or(cmp.Compare(a.Route, b.Route), cmp.Compare(a.URL, b.URL)) })
	return backends
}

// listenURLs returns the URLs of a route's own port on this node and on the cluster's members.
func (p *parts) listenURLs(listen string) []string {
	host, port, _ := net.SplitHostPort(listen)
	urls := []string{"http://" + net.JoinHostPort(cmp.Or(host, "127.0.0.1"), port)}
	if p.cluster == nil {
		return urls
	}
	for _, m := range p.cluster.Members() {
		if u, err := url.Parse(m.Address); err == nil {
			urls = append(urls, "http://"+net.JoinHostPort(u.Hostname(), port))
		}
	}
	return urls
}

// checkConfined is api.Config.CheckConfined. f may be nil.
func checkConfined(q *job.Request, routes routing.Table, f *fence.Fence) error {
	const rule = "%s must not lead to a route with users or isolate_users, got %.200q: %w"
	for _, route := range routes {
		samePool := q.PoolID != "" && q.PoolID == route.Pool
		if samePool && route.RestrictsUsers() {
			return fmt.Errorf(rule, "pool_id", q.PoolID, &fence.Error{Route: route.Name})
		}
	}
	if f == nil {
		return nil
	}
	if err := f.CheckName(fence.AddressOf(q.URL)); err != nil {
		return fmt.Errorf(rule, "url", job.RedactURL(q.URL), err)
	}
	if err := f.CheckName(fence.AddressOf(q.WebhookURL)); err != nil {
		return fmt.Errorf(rule, "webhook_url", job.RedactURL(q.WebhookURL), err)
	}
	return nil
}
