package egress

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/net/http2"

	"github.com/aquifer-fleet/aquifer/internal/network/hangup"
)

// The server keeps the default window and returns each frame's credit, as Tomcat does.
func TestBodiesDoNotDecayIntoTinyFrames(t *testing.T) {
	serverTLS, clientTLS := certificate(t, "h2.test")
	clientTLS.ServerName = "h2.test"
	var frames, tiny atomic.Int64
	url := rawServer(t, func(c *connection) {
		secure := tls.Server(c.Conn, serverTLS)
		_, _ = io.ReadFull(secure, make([]byte, len(http2.ClientPreface)))
		f := http2.NewFramer(secure, secure)
		for err := f.WriteSettings(); err == nil; {
			var frame http2.Frame
			frame, err = f.ReadFrame()
			if data, ok := frame.(*http2.DataFrame); ok {
				_, _ = f.WriteWindowUpdate(0, data.Length), f.WriteWindowUpdate(data.StreamID, data.Length)
				if frames.Add(1); data.StreamEnded() {
					writeOK(f, data.StreamID)
				} else if data.Length <= 4 {
					tiny.Add(1)
				}
			}
		}
	})
	body := strings.Repeat("x", 128<<10)
	for range 8 {
		c := client(t, Config{TLS: clientTLS})
		if status, _, err := fetch(t.Context(), c, request("POST", strings.Replace(url, "http", "https", 1), body)); status != 200 {
			t.Fatalf("status %d, error %v", status, err)
		}
	}
	if tiny.Load() > 4 {
		t.Errorf("%d of %d frames had at most four bytes", tiny.Load(), frames.Load())
	}
}

type ignoredHangUp struct{}

func (ignoredHangUp) PassHangUp() {}

func TestUploadToASiteAvoidsTheSharedConnection(t *testing.T) {
	for name, c := range map[string]struct {
		web, onlyHTTP2 bool
		size           int
		want           string
	}{
		"an upload":               {web: true, size: 4000, want: "HTTP/1.1"},
		"a small form":            {web: true, size: 100, want: "HTTP/2.0"},
		"a job":                   {size: 4000, want: "HTTP/2.0"},
		"a site without HTTP/1.1": {web: true, onlyHTTP2: true, size: 4000, want: "HTTP/2.0"},
	} {
		srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if n, _ := io.Copy(io.Discard, r.Body); n == int64(c.size) {
				_, _ = io.WriteString(w, r.Proto)
			}
		}))
		srv.EnableHTTP2 = true
		srv.TLS = &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if c.onlyHTTP2 && !slices.Contains(hello.SupportedProtos, "h2") {
				return nil, errors.ErrUnsupported
			}
			return nil, nil
		}}
		srv.StartTLS()
		t.Cleanup(srv.Close)
		to := client(t, Config{TLS: srv.Client().Transport.(*http.Transport).TLSClientConfig})
		for range 2 { // before and after the host has chosen HTTP/2
			r := request("POST", srv.URL, strings.Repeat("x", c.size))
			if c.web {
				r.HangUp, r.Cancel = new(hangup.Watch), ignoredHangUp{}
			}
			if _, got, err := fetch(t.Context(), to, r); got != c.want {
				t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
			}
		}
	}
}

// Like nghttpd, the server completes a handshake without a protocol and then closes the connection. Tomcat also selects none, but serves it.
func TestSiteThatClosesHTTP1ConnectionsKeepsHTTP2(t *testing.T) {
	var handshakes atomic.Int64
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }))
	srv.EnableHTTP2 = true
	srv.Config.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateNew {
			handshakes.Add(1)
		} else if c.(*tls.Conn).ConnectionState().NegotiatedProtocol == "" {
			_ = c.Close()
		}
	}
	srv.StartTLS()
	t.Cleanup(srv.Close)
	to := client(t, Config{TLS: srv.Client().Transport.(*http.Transport).TLSClientConfig})
	for range 5 {
		r := request("POST", srv.URL, strings.Repeat("x", 4000))
		r.HangUp, r.Cancel = new(hangup.Watch), ignoredHangUp{}
		if status, _, err := fetch(t.Context(), to, r); status != 200 {
			t.Errorf("status %d, error %v", status, err)
		}
	}
	if handshakes.Load() != 2 {
		t.Errorf("%d handshakes, want one for each protocol", handshakes.Load())
	}
}
