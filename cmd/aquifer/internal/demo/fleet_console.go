package demo

import (
	"log/slog"
	"net/http"
	"net/http/httputil"
	"slices"
)

// consoleProxy forwards each request to the first node that runs, so that the console's address outlives any node.
func consoleProxy(nodes []*process) http.Handler {
	return &httputil.ReverseProxy{
		Transport: &http.Transport{DisableKeepAlives: true},
		Rewrite: func(r *httputil.ProxyRequest) { // keeps the Host, with which the node compares a browser's Origin
			first := slices.IndexFunc(nodes, func(p *process) bool { return p.state.Load() == running })
			r.Out.URL.Scheme, r.Out.URL.Host = "http", nodes[max(first, 0)].address
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			http.Error(w, `{"error": "no node responded"}`, http.StatusBadGateway)
		},
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError), // the demo owns the terminal
	}
}
