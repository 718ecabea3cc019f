package egress

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/network/cafile"
	"github.com/aquifer-fleet/aquifer/internal/network/cafile/catest"
)

// serveClosing starts a server that closes each connection after one request.
func serveClosing(t *testing.T, a catest.Authority, http2 bool) *httptest.Server {
	t.Helper()
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
	}))
	s.EnableHTTP2 = http2
	s.TLS = &tls.Config{Certificates: []tls.Certificate{a.Certificate}}
	s.StartTLS()
	t.Cleanup(s.Close)
	return s
}

func trustOnly(t *testing.T, f *cafile.File, a catest.Authority) {
	t.Helper()
	catest.Write(t, f.Path, a.PEM)
	if _, err := f.Load(); err != nil {
		t.Fatal(err)
	}
}

func TestNewConnectionsTrustTheCurrentAuthorities(t *testing.T) {
	for _, way := range []string{"pool", "HTTP/2", "fallback", "WebSocket", "server name"} {
		own, other := catest.New(t), catest.New(t)
		s := serveClosing(t, own, way == "HTTP/2" || way == "fallback")
		file := &cafile.File{Path: catest.File(t, "")}
		c := client(t, Config{Authorities: file})
		r := request(http.MethodGet, s.URL, "")
		r.WebSocket = way == "WebSocket"
		if way == "server name" {
			r.Server = &Server{Name: "127.0.0.1"}
		}
		for step, a := range []catest.Authority{other, own, other, own} {
			if host := s.Listener.Addr().String(); way == "fallback" {
				c.transports.avoid(host, c.transports.forHost(host))
			}
			trustOnly(t, file, a)
			_, _, err := fetch(t.Context(), c, r)
			if trusted := step%2 == 1; trusted && err != nil || !trusted && !errors.As(err, new(x509.UnknownAuthorityError)) {
				t.Errorf("%s, step %d: got %v", way, step, err)
			}
		}
	}
}

func TestServersOwnRootsReplaceTheAuthorities(t *testing.T) {
	own, other := catest.New(t), catest.New(t)
	file := &cafile.File{Path: catest.File(t, "")}
	trustOnly(t, file, own)
	r := request(http.MethodGet, serveClosing(t, own, false).URL, "")
	r.Server = &Server{RootCAs: x509.NewCertPool()}
	r.Server.RootCAs.AddCert(other.Certificate.Leaf)
	for _, r.WebSocket = range []bool{false, true} {
		_, _, err := fetch(t.Context(), client(t, Config{Authorities: file}), r)
		if !errors.As(err, new(x509.UnknownAuthorityError)) {
			t.Errorf("WebSocket %v: got %v", r.WebSocket, err)
		}
	}
}
