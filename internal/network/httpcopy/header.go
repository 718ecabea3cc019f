// Package httpcopy passes a response from a target or from another node on to a client.
package httpcopy

import (
	"iter"
	"maps"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// OfConnection reports whether name is a hop-by-hop or framing header (RFC 9110, 7.6.1 and 8.6), or Host or Expect.
func OfConnection(name string) bool {
	if strings.HasPrefix(name, "X-") { // most of the headers that a node sends
		return false
	}
	for _, known := range [...]string{
		"TE", "Host", "Expect", "Trailer", "Upgrade", "Connection", "Keep-Alive", "Content-Length", "HTTP2-Settings", "Transfer-Encoding",
	} {
		if len(name) == len(known) && strings.EqualFold(name, known) {
			return true
		}
	}
	const proxy = "Proxy-"
	return len(name) > len(proxy) && strings.EqualFold(name[:len(proxy)], proxy)
}

// EndToEnd iterates over the headers of h that a proxy passes on: all but those of OfConnection and those that Connection lists.
func EndToEnd(h http.Header) iter.Seq2[string, []string] {
	return func(yield func(string, []string) bool) {
		connection := h["Connection"]
		for name, values := range h {
			if !OfConnection(name) && !httpguts.HeaderValuesContainsToken(connection, name) && !yield(name, values) {
				return
			}
		}
	}
}

// Names returns the sorted names of h. It allocates nothing if there are none.
func Names(h http.Header) []string {
	if len(h) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(h))
}

// Header copies the end-to-end headers of a response, except those that skip selects. They replace values of the same name, but
// a Content-Security-Policy is added to the node's own, so that a browser enforces both.
func Header(to, from http.Header, skip func(name string) bool) {
	for name, values := range EndToEnd(from) {
		if name == "Content-Security-Policy" && to[name] != nil {
			to[name] = slices.Compact(slices.Concat(to[name], values))
		} else if !skip(name) {
			to[name] = values
		}
	}
}
