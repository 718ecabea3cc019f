package routing

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/network/fence"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// FencedBackends returns the sorted backends that a user token reaches only through a route.
// poolURLs returns the backends that have registered with a pool, and members the addresses of the cluster's members.
func (routes Table) FencedBackends(poolURLs func(pool string) []string, members func() []string) (backends []fence.Backend) {
	for _, route := range routes {
		if !route.RestrictsUsers() {
			continue
		}
		var keyless []string
		switch owner := routes[route.Pool]; {
		case route.Pool == "":
			keyless = []string{route.URL}
		case owner == nil || owner.Backends == nil:
			keyless = poolURLs(route.Pool)
		default:
			for _, b := range owner.Backends {
				if b.Socket() == "" { // no URL leads to a socket
					backends = append(backends, fence.Backend{Route: route.Name, URL: b.URL, HasKey: b.APIKey != ""})
				}
			}
		}
		if route.Anonymous { // a job's call there would not count as its user's
			keyless = append(keyless, listenURLs(route.Listen, members())...)
		}
		for _, u := range keyless {
			backends = append(backends, fence.Backend{Route: route.Name, URL: u})
		}
	}
	slices.SortStableFunc(backends, func(a, b fence.Backend) int { return cmp.Or(cmp.Compare(a.Route, b.Route), cmp.Compare(a.URL, b.URL)) })
	return backends
}

// listenURLs returns the URLs of a route's own port on this node and on the cluster's members.
func listenURLs(listen string, members []string) []string {
	host, port, _ := net.SplitHostPort(listen)
	urls := []string{"http://" + net.JoinHostPort(cmp.Or(host, "127.0.0.1"), port)}
	for _, address := range members {
		if u, err := url.Parse(address); err == nil {
			urls = append(urls, "http://"+net.JoinHostPort(u.Hostname(), port))
		}
	}
	return urls
}

// CheckConfined rejects a user token's job that would bypass a route. f may be nil.
func (routes Table) CheckConfined(q *job.Request, f *fence.Fence) error {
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
	if err := f.CheckName(fence.AddressOf(q.WebhookURL)); err != nil && !q.ToSession() {
		return fmt.Errorf(rule, "webhook_url", job.RedactURL(q.WebhookURL), err)
	}
	return nil
}
