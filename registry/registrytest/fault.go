package registrytest

import (
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// Fault is a failure to inject into pings. Answer writes the response. The ping still registers the node only if Lands is true.
type Fault struct {
	Lands  bool
	Answer http.HandlerFunc
}

// Break applies a fault to all later pings. The zero Fault restores normal behavior.
func (c *Canalis) Break(f Fault) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fault = f
}

// Status returns a handler that responds with the given status code.
func Status(code int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, http.StatusText(code), code) }
}

// Redirect returns a handler that responds with a 307 redirect.
func Redirect(to string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, to, http.StatusTemporaryRedirect) }
}

// Hang is a handler that never responds.
func Hang(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

// Late returns a handler that responds with 200 after a delay.
func Late(d time.Duration) http.HandlerFunc {
	return func(_ http.ResponseWriter, r *http.Request) {
		ctxtime.Sleep(r.Context(), d)
	}
}

// Flood is a handler that responds with 200 and an endless body.
func Flood(w http.ResponseWriter, r *http.Request) {
	for r.Context().Err() == nil {
		if _, err := io.WriteString(w, strings.Repeat("x", 4096)); err != nil {
			return
		}
	}
}

// Truncated responses for Cut. Each is a prefix of a valid response.
const (
	CutAtOnce   = ""
	CutInHeader = "HTTP/1.1 200 OK\r\nContent-Le"
	CutInBody   = "HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nregist"
	CutInChunk  = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n64\r\nregist"
)

// Cut returns a handler that writes sent and then closes the connection.
func Cut(sent string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		_, _ = buffered.WriteString(sent)
		_ = buffered.Flush()
		_ = conn.Close()
	}
}
