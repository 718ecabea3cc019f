package answers

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
)

var cookiePath = regexp.MustCompile(`(?i);\s*path\s*=\s*/`)

// resumedHeader returns the headers with which the response to a request for a path is resumed.
func resumedHeader(resp *relay.Response, path string) http.Header {
	h := http.Header{}
	httpcopy.Header(h, resp.Header, func(name string) bool { return relay.IsNodeState(name) || name == httpcopy.SpellingHeader })
	original := url.Values{"status": {strconv.Itoa(resp.Status)}}
	for _, name := range []string{"cache-control", "content-length", "content-encoding", "x-accel-buffering"} {
		original.Set(name, strings.Join(resp.Header.Values(name), ", "))
		h.Del(name)
	}
	if label := resp.Header["Content-Encoding"]; label != nil && contentcoding.ClientDecodes(resp.Header) == nil {
		h["Content-Encoding"] = label // it keeps a proxy from buffering and compressing the stream
	}
	h.Del("Set-Cookie")
	for _, cookie := range resp.Header["Set-Cookie"] {
		h.Add("Set-Cookie", withDefaultPath(cookie, path))
	}
	h.Set(originalHeader, original.Encode())
	h.Set("Cache-Control", "no-store, no-transform")
	h.Set("X-Accel-Buffering", "no")
	if resp.Standing == nil {
		h.Set(FiniteHeader, "true")
	}
	return h
}

// withDefaultPath states the path that a browser derives from a cookie's request (RFC 6265, 5.1.4). It would use that of the resume.
func withDefaultPath(cookie, path string) string {
	if cookiePath.MatchString(cookie) {
		return cookie
	}
	path, _, _ = strings.Cut(path, ";") // that would start an attribute
	return cookie + "; Path=" + cmp.Or(path[:max(strings.LastIndexByte(path, '/'), 0)], "/")
}
