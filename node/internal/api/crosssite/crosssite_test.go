package crosssite_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/api/crosssite"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// The headers of clients, separated by "|". A browser sends no more than these to a plain HTTP origin that is not loopback.
const (
	defaults = "Accept-Language: en|Accept-Encoding: gzip, deflate|"
	browser  = defaults + "User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0|"
	nodeJS   = "Accept-Language: *|Accept-Encoding: gzip, deflate|Sec-Fetch-Mode: cors|User-Agent: node|"
	peer     = "X-Aquifer-Peer: a|X-Aquifer-Cluster-Forwarded: true|"
)

func TestOnlyCrossSiteBrowserRequestsAreRejected(t *testing.T) {
	const local, lan, public = "http://localhost:8080", "http://10.0.0.1:8080", "http://other.example"
	for name, c := range map[string]struct {
		url, headers string
		use          mux.Browser
		tokens       bool
		want         string // a part of the error, or "" if the request is served
	}{
		"program with any Host":             {url: public},
		"Node.js":                           {url: public, headers: nodeJS, use: mux.Relay},
		"PowerShell":                        {url: public, headers: "User-Agent: Mozilla/5.0 (Windows NT 10.0) PowerShell/7.4"},
		"crawler on loopback":               {url: local, headers: browser, use: mux.Relay},
		"crawler that names its user":       {url: lan, headers: browser + "X-Aqueduct-User-ID: ada", use: mux.Relay},
		"crawler with tokens":               {url: public, headers: browser, use: mux.Relay, tokens: true},
		"image without fetch metadata":      {url: lan, headers: browser, use: mux.Relay, want: "X-Aqueduct-User-ID"},
		"image":                             {url: local, headers: browser + "Sec-Fetch-Site: same-site", want: "same-site"},
		"address bar":                       {url: local, headers: browser + "Sec-Fetch-Site: none", use: mux.Relay},
		"link to the console":               {url: local, headers: "Sec-Fetch-Site: cross-site|Sec-Fetch-Dest: document"},
		"frame":                             {url: local, headers: "Sec-Fetch-Site: cross-site|Sec-Fetch-Dest: iframe", want: "cross-site"},
		"monitor that looks like a browser": {url: public, headers: browser, use: mux.Public},
		"Flycast name":                      {url: "http://shop.flycast:8080", headers: browser},
		"Kubernetes service":                {url: "http://aquifer.prod.svc:8080", headers: defaults},
		"link to a named route":             {url: local, headers: "Sec-Fetch-Site: cross-site|Sec-Fetch-Dest: document", use: mux.Relay, want: "cross-site"},
		"own origin":                        {url: lan, headers: browser + "Origin: " + lan},
		"foreign origin":                    {url: local, headers: "Origin: " + public, want: "AQUIFER_ALLOWED_ORIGINS"},
		"foreign origin with tokens":        {url: local, headers: "Origin: " + public, tokens: true, want: "AQUIFER_ALLOWED_ORIGINS"},
		"opaque origin":                     {url: local, headers: "Origin: null", want: "AQUIFER_ALLOWED_ORIGINS"},
		"allowed origin":                    {url: public, headers: "Origin: http://app.example|Sec-Fetch-Site: cross-site"},
		"forwarded by a peer":               {url: lan, headers: browser + peer + "Origin: " + local, use: mux.Relay},
		"service name":                      {url: "http://aquifer:8080", headers: browser},
		"private name":                      {url: "http://aquifer.default.svc.cluster.local.", headers: browser},
		"allowed name":                      {url: "http://Queue.example:8080", headers: browser},
		"own certificate":                   {url: "https://other.example", headers: browser + "Sec-Fetch-Site: same-origin"},
		"HTTPS gateway":                     {url: public, headers: browser + "Sec-Fetch-Site: same-origin|X-Forwarded-For: 192.0.2.1"},
		"foreign name with tokens":          {url: public, headers: browser, tokens: true},
		"rebinding":                         {url: "http://localhost.other.example", headers: browser, want: "AQUIFER_ALLOWED_HOSTS"},
		"rebinding with a POST":             {url: public, headers: "Origin: " + public, want: "AQUIFER_ALLOWED_HOSTS"},
		"rebinding with a set User-Agent":   {url: public, headers: defaults + "User-Agent: curl", want: "AQUIFER_ALLOWED_HOSTS"},
		"rebinding that poses as a proxy":   {url: public, headers: browser + peer + "X-Forwarded-For: 192.0.2.1", want: "AQUIFER_ALLOWED_HOSTS"},
		"rebinding with a WebSocket":        {url: public, headers: browser + "Origin: " + public, use: mux.WebSocket, want: "AQUIFER_ALLOWED_HOSTS"},
		"rebinding behind a default port":   {url: public + ":80", headers: browser + "Origin: " + public, use: mux.WebSocket, want: "AQUIFER_ALLOWED_HOSTS"},
		"own origin without default port":   {url: "http://10.0.0.1:80", headers: "Origin: http://10.0.0.1"},
		"origin of another port":            {url: lan, headers: "Origin: http://10.0.0.1", want: "AQUIFER_ALLOWED_ORIGINS"},
		"WebSocket library with Origin":     {url: public, headers: "Origin: " + public, use: mux.WebSocket},
		"WebSocket of another origin":       {url: public, headers: browser + "Origin: http://chat.example", use: mux.WebSocket},
	} {
		t.Run(name, func(t *testing.T) {
			r := httptest.NewRequest(http.MethodGet, c.url, nil)
			for line := range strings.SplitSeq(c.headers, "|") {
				if name, value, ok := strings.Cut(line, ": "); ok {
					r.Header.Set(name, value)
				}
			}
			w, served := httptest.NewRecorder(), false
			guard := crosssite.Guard{Origins: []string{"http://app.example"}, Hosts: []string{"queue.example"}, TokenRequired: c.tokens}
			routes := guard.Protect([]mux.Route{{Browser: c.use, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = true })}})
			cluster.NewGate(routes[0].Handler, cluster.GateConfig{}).ServeHTTP(w, r)
			if served != (c.want == "") || !served && (w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), c.want)) {
				t.Errorf("served: %v, response %d %s; want %q", served, w.Code, w.Body, c.want)
			}
		})
	}
}
