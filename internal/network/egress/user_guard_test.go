package egress

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/network/fence"
)

func TestUsersRequestIsCheckedBeforeItGoesToTheProxy(t *testing.T) {
	errDialed := errors.New("dialed the proxy")
	addresses := map[string]string{"inner.test": "10.0.0.7", "allowed.test": "10.0.0.8", "public.test": "20.0.0.1"}
	c, err := New(Config{
		Allow: []string{"10.0.0.8"},
		Proxy: func(*url.URL) *url.URL { return &url.URL{Scheme: "http", Host: "proxy.test"} },
		Dial:  func(context.Context, string, string) (net.Conn, error) { return nil, errDialed },
		LookupIP: func(_ context.Context, host string) ([]netip.Addr, error) {
			addr, err := netip.ParseAddr(addresses[host])
			return []netip.Addr{addr}[:min(len(addresses[host]), 1)], err
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	user := fence.PublicOnly(t.Context(), "")
	for host, want := range map[string]bool{
		"inner.test": true, "10.0.0.7": true, "allowed.test": false, "public.test": false, "only-at-the-proxy.test": false,
	} {
		for _, scheme := range []string{"http://", "https://"} {
			for ctx, want := range map[context.Context]bool{user: want, t.Context(): false} {
				_, err := c.Do(ctx, Request{Method: http.MethodGet, URL: scheme + host})
				if _, blocked := errors.AsType[*BlockedError](err); blocked != want || !want && !errors.Is(err, errDialed) {
					t.Errorf("%s%s for a user (%t): got %v, want blocked: %t", scheme, host, ctx == user, err, want)
				}
			}
		}
	}
}
