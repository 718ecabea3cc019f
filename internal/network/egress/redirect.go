package egress

import (
	"cmp"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strings"
)

// redirectPolicy decides which redirects are followed and which headers are kept.
type redirectPolicy struct {
	max     int
	secret  func(header string) bool
	allowed func(host string) bool // nil: every host
}

// next returns the request that follows a redirect, and its URL. The URL is nil if resp is not a redirect, or if the
// redirect cannot or must not be followed.
func (r redirectPolicy) next(req Request, from *url.URL, resp *http.Response) (Request, *url.URL) {
	if r.max == 0 || !isRedirect(resp.StatusCode) {
		return Request{}, nil
	}
	to := location(from, resp.Header.Get("Location"))
	if to == nil || (r.allowed != nil && !r.allowed(to.Hostname())) {
		return Request{}, nil
	}
	if !sameOrigin(from, to) {
		req.Header = omitHeaders(req.Header, r.secret)
	}
	if method := methodAfter(req.Method, resp.StatusCode); method != req.Method {
		req.Method, req.Body, req.BodyReader = method, nil, nil
		req.Header = omitHeaders(req.Header, describesBody)
	}
	return req, to
}

// isRedirect reports whether the status asks for another request (RFC 9110, 15.4).
func isRedirect(status int) bool {
	switch status {
	case http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther,
		http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
		return true
	}
	return false
}

// location resolves a Location header. It returns nil unless the result is an http or https URL.
func location(from *url.URL, header string) *url.URL {
	if header == "" {
		return nil
	}
	to, err := from.Parse(header)
	if err != nil || (to.Scheme != "http" && to.Scheme != "https") || to.Hostname() == "" {
		return nil
	}
	to.User, to.Fragment, to.RawFragment = nil, "", ""
	return to
}

// methodAfter returns the method to use after a redirect. It follows browsers (Fetch standard, HTTP-redirect fetch, step
// 12): 303 turns every method except HEAD into GET, and 301 and 302 turn POST into GET.
func methodAfter(method string, status int) string {
	switch status {
	case http.StatusSeeOther:
		if method != http.MethodHead {
			return http.MethodGet
		}
	case http.StatusMovedPermanently, http.StatusFound:
		if method == http.MethodPost {
			return http.MethodGet
		}
	}
	return method
}

// sameOrigin reports whether both URLs have the same scheme, host and port. A different port may be a different server,
// which must not receive the first server's credentials.
func sameOrigin(a, b *url.URL) bool {
	return a.Scheme == b.Scheme && strings.EqualFold(a.Hostname(), b.Hostname()) && port(a) == port(b)
}

// port returns the port of u, or else the default port of its scheme.
func port(u *url.URL) string {
	if u.Scheme == "https" {
		return cmp.Or(u.Port(), "443")
	}
	return cmp.Or(u.Port(), "80")
}

// omitHeaders returns header without the fields whose name satisfies omit.
func omitHeaders(header iter.Seq2[string, string], omit func(name string) bool) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		if header == nil {
			return
		}
		for name, value := range header {
			if !omit(name) && !yield(name, value) {
				return
			}
		}
	}
}

func describesBody(name string) bool {
	return len(name) >= 8 && strings.EqualFold(name[:8], "content-")
}

// maxDrained is how much of a redirect's body is read so that its connection can be used again.
const maxDrained = 2 << 10

func drain(resp *http.Response) {
	if resp.ContentLength <= maxDrained {
		_, _ = io.CopyN(io.Discard, resp.Body, maxDrained)
	}
	_ = resp.Body.Close()
}
