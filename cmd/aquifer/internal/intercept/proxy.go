// Package intercept is the HTTP proxy of aquifer run --intercept. See docs/guides/run.md.
//
// Prepare runs in aquifer run. It creates a CA and the command's environment. The Proxy runs in the node, on the command's listener.
// It decrypts the connections to model APIs and hands their calls to the session. All other traffic passes through unchanged.
//
// The model APIs are the known providers, Ollama, the addresses found in the command's flags, files and environment,
// and the hosts of the routes in --config. The CA is valid only for their domains. The command gets the proxy and the
// CA in variables such as HTTPS_PROXY, SSL_CERT_FILE and NODE_OPTIONS, and the machine's other users cannot use the
// proxy.
//
// Traffic that passes through, including gRPC, still uses the user's own proxy. A request above 32 MB is sent at once,
// without waiting for the rate limits.
package intercept

import (
	"bytes"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"

	"golang.org/x/net/http/httpproxy"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/wire/sigv4"
)

// maxCallBytes is the default max_body of a route. A larger request is the upload of a file.
const maxCallBytes = 32 << 20

// maxPassedHosts keeps the list of a crawler's hosts readable.
const maxPassedHosts = 20

// CallHandler serves a call to the API with the given name. The request's URL is absolute, and so is its RequestURI.
type CallHandler func(w http.ResponseWriter, r *http.Request, api string)

// Proxy is an HTTP proxy that shares an http.Server with other handlers. It is safe for concurrent use.
type Proxy struct {
	authorization string
	apis          matchers
	authority     *authority
	serveCall     CallHandler
	dialer        *egress.Client  // for tunnels
	transport     *http.Transport // for the requests that are no calls

	mu     sync.Mutex
	passed []string // see PassedHosts
}

// NewProxy returns a proxy that reaches other hosts as upstream says, which holds the user's own proxy variables.
func NewProxy(s Settings, upstream *httpproxy.Config, serveCall CallHandler) (*Proxy, error) {
	ca, err := parseAuthority(s.Certificate, s.Key)
	if err != nil {
		return nil, err
	}
	proxyFor := upstream.ProxyFunc()
	dialer, err := egress.New(egress.Config{
		Allow: []string{"0.0.0.0/0", "::/0"}, // the command could connect to any address itself
		Proxy: func(u *url.URL) *url.URL {
			proxy, _ := proxyFor(&url.URL{Scheme: "https", Host: u.Host}) // the node has checked the variables
			return proxy
		},
	})
	if err != nil {
		return nil, err
	}
	return &Proxy{
		authorization: authorization(s.Password), apis: compile(s.APIs), authority: ca, serveCall: serveCall, dialer: dialer,
		transport: &http.Transport{
			Proxy:             func(r *http.Request) (*url.URL, error) { return proxyFor(r.URL) },
			ForceAttemptHTTP2: true, DisableCompression: true,
			TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, Renegotiation: tls.RenegotiateFreelyAsClient},
		},
	}, nil
}

// Close closes the proxy's connections to other hosts.
func (p *Proxy) Close() {
	p.transport.CloseIdleConnections()
	p.dialer.Close()
}

// PassedHosts returns the first hosts whose traffic the proxy has passed through, in the order of their first use.
func (p *Proxy) PassedHosts() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.passed)
}

func (p *Proxy) notePassed(target *url.URL) {
	_, host, _ := strings.Cut(Origin(target), "://")
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.passed) < maxPassedHosts && !slices.Contains(p.passed, host) {
		p.passed = append(p.passed, host)
	}
}

// Handler returns a handler that serves the requests to the proxy, and passes those to the server itself to next.
func (p *Proxy) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		target, inTunnel := r.Context().Value(http.LocalAddrContextKey).(tunnelAddr)
		switch {
		case inTunnel:
			p.serveRequest(w, r, target.URL)
		case r.Method != http.MethodConnect && !r.URL.IsAbs():
			next.ServeHTTP(w, r)
		case !p.allows(r):
			w.Header().Set("Proxy-Authenticate", `Basic realm="aquifer run"`)
			http.Error(w, "the request must have the credentials in the HTTPS_PROXY that aquifer run has set", http.StatusProxyAuthRequired)
		case r.Method == http.MethodConnect:
			p.serveConnect(w, r)
		default:
			p.serveRequest(w, r, r.URL)
		}
	})
}

// serveRequest serves a request to the origin of target.
func (p *Proxy) serveRequest(w http.ResponseWriter, r *http.Request, target *url.URL) {
	r = r.Clone(r.Context())
	r.URL.Scheme, r.URL.Host = target.Scheme, target.Host
	r.RequestURI = Origin(target) + r.URL.RequestURI()
	api := p.apis.ofCall(r.URL)
	if api == "" || !fitsRoute(r) {
		p.forward(w, r)
		return
	}
	size := r.ContentLength
	if size < 0 {
		var head bytes.Buffer
		size, _ = head.ReadFrom(io.LimitReader(r.Body, maxCallBytes+1)) // the next reader gets the error too
		r.Body = io.NopCloser(io.MultiReader(&head, r.Body))
	}
	if size > maxCallBytes {
		p.forward(w, r)
	} else {
		p.serveCall(w, r, api)
	}
}

// fitsRoute reports whether a route can carry a request. A route reads the whole body first, and writes Host itself.
func fitsRoute(r *http.Request) bool {
	contentType := r.Header.Get("Content-Type")
	duplex := strings.HasPrefix(contentType, "application/grpc") || strings.HasPrefix(contentType, "application/vnd.amazon.eventstream")
	written := &url.URL{Scheme: r.URL.Scheme, Host: r.Host}
	keepsHost := originOf(written) == originOf(r.URL)
	if sigv4.Signed(r.Header) {
		keepsHost = written.String() == Origin(r.URL)
	}
	return keepsHost && !duplex
}

// forward passes on a request that is no call.
func (p *Proxy) forward(w http.ResponseWriter, r *http.Request) {
	p.notePassed(r.URL)
	_ = http.NewResponseController(w).EnableFullDuplex() // HTTP/2 always is
	w.Header()["Content-Type"] = nil                     // or the server guesses a missing one
	(&httputil.ReverseProxy{
		Transport: p.transport, FlushInterval: -1, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
		Rewrite: func(pr *httputil.ProxyRequest) { // restores what ReverseProxy removes
			pr.Out.URL.RawQuery = pr.In.URL.RawQuery
			for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
				pr.Out.Header[name] = pr.In.Header[name]
			}
		},
		// A program that waits for a server to start expects a failed connection, and would take a 502 for the server's.
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }, //nolint:forbidigo // the server recovers
	}).ServeHTTP(w, r)
}
