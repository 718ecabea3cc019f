package ports

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/gzhttp"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket/js"
)

const (
	scriptPath = "/.aquifer/replay.js"
	// probeParam marks the request by which a page finds out why its handshakes fail. probeHeader shows that it has reached a node.
	probeParam  = sitesession.ParamPrefix + "probe"
	probeHeader = "X-Aquifer-Replay"
)

var scriptHandler = sync.OnceValue(func() http.Handler {
	script := js.Script()
	tag := fmt.Sprintf(`W/"%.8x"`, sha256.Sum256([]byte(script)))
	return gzhttp.GzipHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/javascript; charset=utf-8")
		w.Header().Set("Cache-Control", "max-age=300") // the script blocks the page, and an old copy works without a node too
		w.Header().Set("Etag", tag)
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(script))
	}))
})

// serveReplayClient serves the script and the probes at a route with replay, and reports whether r was one of them. They need no
// token, which a script tag cannot send, and do not wait in the queue.
func serveReplayClient(w http.ResponseWriter, r *http.Request) bool {
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		return false
	case strings.Contains(r.URL.RawQuery, probeParam) && r.URL.Query().Has(probeParam):
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set(probeHeader, "true")
		w.WriteHeader(http.StatusNoContent)
	case strings.HasSuffix(r.URL.Path, scriptPath):
		scriptHandler().ServeHTTP(w, r)
	default:
		return false
	}
	return true
}
