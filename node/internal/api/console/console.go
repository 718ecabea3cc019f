// Package console serves the web console: static files that read and change the node through its public HTTP API.
//
// The files in static/ are plain ES modules and CSS, and are served as they are. main.js is the entry point, and each file in
// views/ is one page.
package console

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"fmt"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

const prefix = "/console/"

// securityPolicy allows only the console's own files and requests to the node. Trusted Types without any policy make the
// browser reject every conversion of a string to HTML, so a user's text cannot become markup.
const securityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

//go:embed static
var files embed.FS

// contentTypes replaces the host's MIME table, because a browser rejects a module that has the wrong type.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// Route returns the console's route. The route is open, because the files hold no data of the node.
func Route() mux.Route {
	return mux.Route{Pattern: "GET " + prefix, Access: mux.Open, Handler: http.HandlerFunc(serveFile)}
}

// RootRoute returns the route that redirects GET / to the console. The location is relative, so it also holds behind a proxy that
// adds a prefix.
func RootRoute() mux.Route {
	return mux.Route{Pattern: "GET /{$}", Access: mux.Open, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "."+prefix)
		w.WriteHeader(http.StatusFound)
	})}
}

func serveFile(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, prefix)
	name = cmp.Or(name, "index.html")
	content, err := files.ReadFile("static/" + name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	h := w.Header()
	h.Set("Content-Type", contentTypes[path.Ext(name)])
	h.Set("Content-Security-Policy", securityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	// The browser revalidates each file, so that it never mixes the files of two versions after an upgrade.
	h.Set("Cache-Control", "no-cache")
	h.Set("ETag", fmt.Sprintf(`"%.12x"`, sha256.Sum256(content)))
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
}
