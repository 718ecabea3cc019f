package egress

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
)

func TestPinnedAddressKeepsHostAndTLSName(t *testing.T) {
	for _, proto := range []string{"http/1.1", "h2"} {
		serverTLS, clientTLS := certificate(t, "target.test")
		serverTLS.NextProtos = []string{proto}
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, r.Host, " ", r.TLS.ServerName, " ", r.TLS.NegotiatedProtocol)
		}))
		server.TLS, server.EnableHTTP2 = serverTLS, proto == "h2"
		server.StartTLS()
		t.Cleanup(server.Close)
		own := netip.MustParseAddrPort(server.Listener.Addr().String())
		host := fmt.Sprint("target.test:", own.Port())
		var dialled []string
		c := client(t, Config{TLS: clientTLS, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			dialled = append(dialled, address)
			return new(net.Dialer).DialContext(ctx, network, own.String())
		}})
		for _, address := range []string{"10.0.0.1", "fdaa::2", "10.0.0.1"} {
			r := request(http.MethodGet, "https://"+host, "")
			r.Address = netip.MustParseAddr(address)
			if _, body, err := fetch(t.Context(), c, r); body != host+" target.test "+proto {
				t.Errorf("%s at %s: got %q, %v", proto, address, body, err)
			}
		}
		if want := fmt.Sprintf("[10.0.0.1:%d [fdaa::2]:%[1]d]", own.Port()); fmt.Sprint(dialled) != want {
			t.Errorf("%s: dialled %v, want %s", proto, dialled, want)
		}
	}
}
