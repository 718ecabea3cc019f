package forwarded

import (
	"net/http"
	"net/netip"
	"strings"
)

// clientHeaders are the headers in which proxies name their clients.
var clientHeaders = [...]string{"X-Forwarded-For", "X-Real-Ip", "Forwarded"}

// RemoteClient returns an address other than loopback that a proxy's header names as a client, or the zero Addr. Any
// entry counts, because a client can write the first ones, and a further proxy on this machine writes the last.
func RemoteClient(h http.Header) netip.Addr {
	for _, name := range clientHeaders {
		for _, value := range h[name] {
			for entry := range strings.FieldsFuncSeq(value, func(c rune) bool { return c == ',' || c == ';' }) {
				if addr := clientIn(entry); addr.IsValid() && !addr.IsLoopback() {
					return addr
				}
			}
		}
	}
	return netip.Addr{}
}

// clientIn parses an address, or the parameter "for" of RFC 7239.
func clientIn(entry string) netip.Addr {
	entry = strings.TrimPrefix(strings.ToLower(strings.TrimSpace(entry)), "for=")
	return ParseAddr(strings.Trim(entry, `"`))
}
