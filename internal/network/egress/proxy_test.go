package egress

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

// testProxy requires a password. It tunnels to target whatever the address, and itself responds to a plain request with its URL.
func testProxy(t *testing.T, target net.Addr) string {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Proxy-Authorization") != "Basic YWRhOnB3":
			w.WriteHeader(http.StatusProxyAuthRequired)
		case r.Method != http.MethodConnect:
			_, _ = io.WriteString(w, "proxied "+r.RequestURI)
		default:
			far, err := net.Dial("tcp", target.String())
			if err != nil {
				t.Error(err)
				return
			}
			near, _, _ := http.NewResponseController(w).Hijack()
			_, _ = io.WriteString(near, "HTTP/1.1 200 OK\r\n\r\n")
			go func() { _, _ = io.Copy(near, far); _ = near.Close() }()
			_, _ = io.Copy(far, near)
			_ = far.Close()
		}
	}))
	t.Cleanup(proxy.Close)
	return proxy.Listener.Addr().String()
}

func TestRequestsGoThroughTheProxy(t *testing.T) {
	for protocol, http2 := range map[string]bool{"HTTP/1.1": false, "HTTP/2.0": true} {
		t.Run(protocol, func(t *testing.T) {
			target := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Connection", "close") // so that the second request dials again
				_, _ = io.WriteString(w, r.Proto+r.Header.Get("Proxy-Authorization"))
			}))
			target.EnableHTTP2 = http2
			target.StartTLS()
			t.Cleanup(target.Close)
			proxy := testProxy(t, target.Listener.Addr())
			through := func(password string) *Client {
				return client(t, Config{
					Public: true, TLS: &tls.Config{RootCAs: target.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs},
					Proxy: func(*url.URL) *url.URL {
						return &url.URL{Scheme: "http", Host: proxy, User: url.UserPassword("ada", password)}
					},
					Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
						if address != proxy {
							t.Errorf("connected directly to %s", address)
						}
						return new(net.Dialer).DialContext(ctx, network, proxy)
					},
				})
			}
			c := through("pw")
			for address, want := range map[string]string{
				"https://example.com/a": protocol, "https://example.com/b": protocol, "http://example.com/c?d": "proxied http://example.com/c?d",
			} {
				if _, body, err := fetch(t.Context(), c, request("POST", address, "x")); err != nil || body != want {
					t.Errorf("%s: got %q, %v", address, body, err)
				}
			}
			tunnel, err := c.Dial(t.Context(), "tcp", "example.com:443")
			if err != nil {
				t.Fatal(err)
			}
			_ = tunnel.Close()

			for _, address := range []string{"http://" + proxy, target.URL} {
				if _, _, err := fetch(t.Context(), c, request("GET", address, "")); failure(t, err).Cause != Blocked {
					t.Errorf("%s: got %v, want the guard to block it", address, err)
				}
			}
			_, _, err = fetch(t.Context(), through("wrong"), request("POST", "https://example.com/", "x"))
			if e := failure(t, err); e.Cause != Refused || e.Sent || !strings.Contains(e.Error(), "status 407") {
				t.Errorf("with a wrong password: %+v", e)
			}
		})
	}
}
