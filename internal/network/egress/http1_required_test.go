package egress

import (
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"golang.org/x/net/http2"
)

// Like IIS, the server offers HTTP/2 and then serves a request only over HTTP/1.1.
func TestHostThatRequiresHTTP1GetsEachRequestOnce(t *testing.T) {
	for name, refuse := range map[string]func(*http2.Framer, uint32) error{
		"RST_STREAM": func(f *http2.Framer, id uint32) error { return f.WriteRSTStream(id, http2.ErrCodeHTTP11Required) },
		"GOAWAY":     func(f *http2.Framer, _ uint32) error { return f.WriteGoAway(0, http2.ErrCodeHTTP11Required, nil) },
	} {
		var refused, served atomic.Int64
		srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			served.Add(1)
			body, _ := io.ReadAll(r.Body)
			_, _ = w.Write(body)
		}))
		srv.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
		srv.Config.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){
			"h2": func(_ *http.Server, c *tls.Conn, _ http.Handler) {
				_, _ = io.ReadFull(c, make([]byte, len(http2.ClientPreface)))
				f := http2.NewFramer(c, c)
				for err := f.WriteSettings(); err == nil; {
					var frame http2.Frame
					if frame, err = f.ReadFrame(); err == nil && frame.Header().Type == http2.FrameHeaders {
						refused.Add(1)
						err = refuse(f, frame.Header().StreamID)
					}
				}
			},
		}
		srv.StartTLS()
		t.Cleanup(srv.Close)
		to := client(t, Config{TLS: srv.Client().Transport.(*http.Transport).TLSClientConfig})
		for range 3 {
			if _, got, err := fetch(t.Context(), to, request("POST", srv.URL, "order")); got != "order" {
				t.Errorf("%s: got %q, %v", name, got, err)
			}
		}
		want := map[string]int64{"RST_STREAM": 1, "GOAWAY": 2}[name] // the transport reports the error of a GOAWAY only for stream 1
		if refused.Load() != want || served.Load() != 3 {
			t.Errorf("%s: %d requests were refused and %d served, want %d and 3", name, refused.Load(), served.Load(), want)
		}
	}
}
