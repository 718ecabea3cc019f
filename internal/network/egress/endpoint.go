package egress

import (
	"net"
	"net/url"
	"strings"
)

// endpoint identifies the pooled connections that a request may use.
type endpoint struct {
	address   string // host:port in lower case
	secure    bool   // the connections use TLS
	onlyHTTP1 bool   // their handshake does not offer HTTP/2
}

// endpointOf returns the endpoint of an http or https URL. It reports false if the host has unusual characters, which only
// net/http's transport handles.
func endpointOf(u *url.URL) (endpoint, bool) {
	if u.Opaque != "" {
		return endpoint{}, false
	}
	for i := range len(u.Host) {
		switch c := u.Host[i]; {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		case c == '.', c == '-', c == '_', c == ':', c == '[', c == ']':
		default:
			return endpoint{}, false
		}
	}
	to := endpoint{address: strings.ToLower(u.Host), secure: u.Scheme == "https"}
	if u.Port() == "" {
		to.address = net.JoinHostPort(strings.ToLower(u.Hostname()), port(u))
	}
	return to, true
}
