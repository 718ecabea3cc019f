package upload_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/web/upload"
)

func startServer(t *testing.T, http2 bool, h http.HandlerFunc) *httptest.Server {
	t.Helper()
	s := httptest.NewUnstartedServer(h)
	s.EnableHTTP2 = http2
	s.StartTLS()
	t.Cleanup(s.Close)
	return s
}

// startProxy returns a server that sends each request's body to target, after an attempt that has read nothing.
func startProxy(t *testing.T, http2 bool, target *httptest.Server) *httptest.Server {
	t.Helper()
	roots := target.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	client, err := egress.New(egress.Config{TLS: &tls.Config{RootCAs: roots}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return startServer(t, http2, func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		body := upload.New(w, r, nil)
		body.Failed = cancel
		defer body.Finish()
		_ = body.Open().Close()
		resp, err := client.Do(ctx, egress.Request{Method: "PUT", URL: target.URL + r.URL.Path, Upload: body})
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		_ = resp.Body.Close()
		if _, err := body.Open().Read(nil); !errors.Is(err, upload.ErrSpent) {
			t.Errorf("a second attempt got %v", err)
		}
		w.WriteHeader(resp.StatusCode)
		_ = http.NewResponseController(w).Flush()
	})
}

func TestUploadPassesBetweenBothProtocols(t *testing.T) {
	const size = 3 << 20
	for _, http2 := range [][2]bool{{false, false}, {false, true}, {true, false}, {true, true}} {
		began, received := make(chan struct{}, 1), make(chan string, 1)
		proxy := startProxy(t, http2[0], startServer(t, http2[1], func(w http.ResponseWriter, r *http.Request) {
			_, _ = r.Body.Read(make([]byte, 1))
			began <- struct{}{}
			if r.URL.Path == "/early" {
				w.Header().Set("Connection", "close")
				w.WriteHeader(http.StatusForbidden)
				return
			}
			n, err := io.Copy(io.Discard, r.Body)
			received <- fmt.Sprint(r.ContentLength, n+1, err == nil)
		}))
		put := func(path string, length int64, end func(*io.PipeWriter)) (status int) {
			from, to := io.Pipe()
			defer to.Close()
			go func() {
				_, _ = to.Write(make([]byte, 8<<10))
				<-began
				end(to)
			}()
			r, _ := http.NewRequest("PUT", proxy.URL+path, from)
			r.ContentLength = length
			resp, err := proxy.Client().Do(r)
			if err != nil {
				return 0
			}
			_ = resp.Body.Close()
			return resp.StatusCode
		}
		for _, length := range []int64{size, -1} {
			status := put("/", length, func(to *io.PipeWriter) {
				_, _ = to.Write(make([]byte, size-8<<10))
				_ = to.Close()
			})
			if got := <-received; status != 200 || got != fmt.Sprint(length, size, true) {
				t.Errorf("HTTP/2 %v: got %d, and the target %s", http2, status, got)
			}
		}
		put("/", -1, func(to *io.PipeWriter) { to.CloseWithError(io.ErrUnexpectedEOF) })
		if got := <-received; strings.HasSuffix(got, "true") {
			t.Errorf("HTTP/2 %v: the target took a broken body for a whole one", http2)
		}
		if status := put("/early", -1, func(*io.PipeWriter) {}); status != http.StatusForbidden {
			t.Errorf("HTTP/2 %v: a silent client got %d for an early response", http2, status)
		}
	}
}
