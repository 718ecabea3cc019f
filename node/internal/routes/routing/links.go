package routing

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// BackendHeader and its alias name the backend that has sent a response.
const (
	BackendHeader      = "X-Aqueduct-Backend"
	BackendHeaderAlias = "X-Aquifer-Backend"
)

// Pools lists the base URLs of a pool's members.
type Pools interface {
	Addresses(pool string) []string
}

// RewriteLinks returns a writer that keeps the client on the route: URLs in the response's headers that lead to the route's URL
// lead to the route instead, and so do the links that SDKs follow in its body. The caller must close the writer after the
// response. r is the client's own request, and target is the URL to which Resolve has mapped it.
//
// A client that has asked a proxy for the target's own URL does not know the route, and gets the links as they are.
func RewriteLinks(w http.ResponseWriter, r *http.Request, route *Route, target string, pools Pools) *LinkWriter {
	proxied := strings.HasPrefix(r.RequestURI, "http") && !strings.Contains(r.RequestURI, Prefix+route.Name)
	return &LinkWriter{ResponseWriter: w, pools: pools, r: r, route: route, target: target, proxied: proxied}
}

// LinkWriter is the result of RewriteLinks.
type LinkWriter struct {
	http.ResponseWriter
	// HideBackend keeps addresses out of BackendHeader.
	HideBackend bool
	// ToClient is set if the response goes to the client itself, and not to another node.
	ToClient bool

	r       *http.Request
	pools   Pools
	route   *Route
	target  string
	proxied bool
	body    *bodyRewriter // nil unless the body may have links
}

// Unwrap is for http.ResponseController.
func (w *LinkWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *LinkWriter) WriteHeader(status int) {
	w.hideBackend(w.Header())
	passedOn := status >= http.StatusEarlyHints // the headers of the node's own interim response stay in the map for the final one
	if passedOn && !w.proxied {
		w.rewriteHeader(w.Header())
	}
	switch {
	case status >= http.StatusOK && !w.proxied:
		w.body = w.rewriterFor(status)
	case passedOn && status < http.StatusOK && w.ToClient && !AcceptsInterim(w.r, status):
		return
	}
	if w.ToClient && status != http.StatusProcessing {
		httpcopy.Respell(w.Header(), w.r)
	}
	w.ResponseWriter.WriteHeader(status)
}

// ForClient changes the headers of a response as WriteHeader would.
func (w *LinkWriter) ForClient(header http.Header) {
	w.hideBackend(header)
	w.rewriteHeader(header)
}

func (w *LinkWriter) hideBackend(header http.Header) {
	if w.HideBackend && len(header[BackendHeader]) > 0 {
		name := []string{w.route.opaqueName(header[BackendHeader][0])}
		header[BackendHeader], header[BackendHeaderAlias] = name, name
	}
}

func (w *LinkWriter) rewriteHeader(header http.Header) {
	for name, values := range header {
		for i, value := range values {
			if rewritten := w.rewrite(name, value); rewritten != value {
				header[name] = slices.Clone(header[name]) // the job's result shares the slice
				header[name][i] = rewritten
			}
		}
	}
}

// AcceptsInterim reports whether a client can take an interim response. nginx takes one for the final response. It speaks only HTTP/1 to
// its backends, and is among the proxies that do not name themselves in Via.
//
// Python's http.client does the same. Only a browser that loads a page has a use for a 103, so no other client that may speak HTTP/1
// gets one. User-Agent would not show that, because scripts copy it.
func AcceptsInterim(r *http.Request, status int) bool {
	byProxy := forwarded.ByProxy(r.Header)
	if status == http.StatusEarlyHints && (r.ProtoMajor == 1 || byProxy) && r.Header.Get("Sec-Fetch-Mode") != "navigate" {
		return false
	}
	return r.ProtoMajor > 1 || r.ProtoAtLeast(1, 1) && (!byProxy || r.Header["Via"] != nil)
}

// Write implements http.ResponseWriter.
func (w *LinkWriter) Write(p []byte) (int, error) {
	if w.body == nil {
		return w.ResponseWriter.Write(p)
	}
	return len(p), w.body.add(p)
}

// Close ends the body. It aborts the connection if the body could not be decoded.
func (w *LinkWriter) Close() {
	if w.body != nil && w.body.end() != nil {
		httpcopy.NewWriter(w.ResponseWriter, time.Second).Abort()
	}
}

var (
	absoluteURL = regexp.MustCompile(`(?i)\bhttps?://[^\s<>"',;]+`)
	// linkPart matches a reference in a Link header (RFC 8288), or a quoted parameter, which may look like one.
	linkPart = regexp.MustCompile(`<[^>]*>|"(?:[^"\\]|\\.)*"`)
	// urlHeader matches the names of headers such as Operation-Location and X-Goog-Upload-Url.
	urlHeader = regexp.MustCompile(`-(Location|Url|Uri)$`)
)

// rewrite returns the value of a header for the client.
func (w *LinkWriter) rewrite(name, value string) string {
	switch name {
	case "Access-Control-Allow-Origin", "Timing-Allow-Origin", "Content-Security-Policy", "Set-Cookie", "Www-Authenticate",
		BackendHeader, BackendHeaderAlias:
		return value // a URL here identifies the target, and the client does not follow it
	case "Location", "Content-Location":
		return w.reference(value)
	case "Link":
		return linkPart.ReplaceAllStringFunc(value, func(part string) string {
			if part[0] == '"' {
				return part
			}
			return "<" + w.reference(part[1:len(part)-1]) + ">"
		})
	}
	switch {
	case strings.HasPrefix(value, "/") && urlHeader.MatchString(name):
		return w.reference(value)
	case strings.Contains(value, "://"):
		return absoluteURL.ReplaceAllStringFunc(value, w.reference)
	}
	return value
}

// reference rewrites one URL, which may be relative to the request. A relative URL that leaves the route becomes absolute,
// because the client would otherwise resolve it to a path of the node. A URL of any member of a pool counts, because the node that
// has the client does not know which member has responded.
func (w *LinkWriter) reference(text string) string {
	if w.route.Pool == "" {
		text, _ = w.resolve(text, w.route.URL, w.target)
		return text
	}
	rewritten, under := text, false
	for _, address := range w.pools.Addresses(w.route.Pool) {
		base, _, _ := strings.Cut(address, "?")
		target := job.JoinURL(base, modelapi.PathUnder(base, w.target))
		rewritten, under = w.resolve(text, strings.TrimRight(base, "/"), target)
		if under {
			break
		}
	}
	return rewritten
}

// resolve rewrites a reference for one base URL and the request to it. under reports whether the URL stays on the route.
func (w *LinkWriter) resolve(text, baseURL, target string) (_ string, under bool) {
	// The query and the fragment stay as they are, and so does the rest of a URI template.
	head, tail := text, ""
	if end := strings.IndexAny(text, "?#{"); end >= 0 {
		head, tail = text[:end], text[end:]
	}
	ref, err := url.Parse(head)
	request, requestErr := url.Parse(target)
	base, baseErr := url.Parse(baseURL)
	if head == "" || cmp.Or(err, requestErr, baseErr) != nil {
		return text, false
	}
	request.User = nil // a member's credentials
	ref.RawPath = EscapeRawPath(ref.RawPath)
	u := request.ResolveReference(ref)
	rest, under := strings.CutPrefix(u.EscapedPath(), base.EscapedPath())
	sameServer := u.User == nil && sameOrigin(u, base)
	under = under && sameServer && isSubpath(rest)
	atPort := forwarded.In(w.r.Header)
	sameMeaning := ref.Host == "" && base.Path == ""
	switch {
	case atPort && !under:
		return text, false
	case atPort && sameMeaning: // the client resolves it as the backend means it
		return text, true
	case ref.Host == "" && w.hasRoutePath(head):
		return text, true
	case !under && ref.IsAbs():
		return text, false
	case !under:
		return u.String() + tail, false
	case ref.Host == "":
		return w.onRoute(rest) + tail, true
	}
	return clientOrigin(w.r) + w.onRoute(rest) + tail, true
}

// isSubpath reports whether rest, the text after a base path, stays below that path.
func isSubpath(rest string) bool {
	atSegment := rest == "" || rest[0] == '/'
	return atSegment && checkPath(rest) == nil
}

// onRoute returns the client's path for one under the backend's base URL.
func (w *LinkWriter) onRoute(path string) string {
	if w.hasRoutePath(path) {
		return path
	}
	return cmp.Or(w.routePath()+path, "/")
}

// hasRoutePath reports whether a path already leads to the route, because the backend is configured with its public URL.
func (w *LinkWriter) hasRoutePath(path string) bool {
	prefix := w.routePath()
	return prefix != "" && strings.HasPrefix(path+"/", prefix+"/")
}

func sameOrigin(a, b *url.URL) bool {
	port := func(u *url.URL) string {
		if u.Scheme == "https" {
			return cmp.Or(u.Port(), "443")
		}
		return cmp.Or(u.Port(), "80")
	}
	return a.Scheme == b.Scheme && strings.EqualFold(a.Hostname(), b.Hostname()) && port(a) == port(b)
}

// routePath returns the route's path as the client wrote it. A program that embeds the node may have stripped a prefix.
func (w *LinkWriter) routePath() string {
	if forwarded.In(w.r.Header) {
		return ""
	}
	path := Prefix + w.route.Name
	if mount, _, found := strings.Cut(w.r.RequestURI, path); found && strings.HasPrefix(mount, "/") {
		return mount + path
	}
	return path
}

// clientOrigin returns the scheme and the host at which the client reaches the node, also through a reverse proxy. It returns ""
// if the request names no host. A client that forges the headers misleads only itself.
func clientOrigin(r *http.Request) string {
	first := func(name string) string {
		value, _, _ := strings.Cut(r.Header.Get(name), ",")
		return strings.TrimSpace(value)
	}
	host, secure := r.Host, r.TLS != nil
	if forwarded.In(r.Header) { // the port may be in another region
		client := forwarded.ClientIn(r.Header)
		host, secure = client.Host, client.Scheme == "https"
	}
	if stated := first("X-Forwarded-Host"); stated != "" && job.ValidHost(stated) {
		host = stated
	}
	switch {
	case host == "":
		return ""
	case secure || strings.EqualFold(first("X-Forwarded-Proto"), "https"):
		return "https://" + host
	}
	return "http://" + host
}
