// Package origin compares a browser's Origin with a request's host.
package origin

import "strings"

// TrimDefaultPort removes :80 or :443 from the end of a host or an origin. A browser leaves a default port out, but a
// reverse proxy may add it. Both count under either scheme, because the proxy may have terminated TLS.
func TrimDefaultPort(s string) string {
	if trimmed, ok := strings.CutSuffix(s, ":80"); ok {
		return trimmed
	}
	return strings.TrimSuffix(s, ":443")
}

// Equal reports whether two hosts, or two origins, differ at most in case and in a default port.
func Equal(a, b string) bool { return strings.EqualFold(TrimDefaultPort(a), TrimDefaultPort(b)) }
