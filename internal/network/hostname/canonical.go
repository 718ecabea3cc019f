package hostname

import "strings"

// Canonical returns the canonical form of a URL's host[:port]. A name is in lower case and has no trailing dot. An IPv4
// address is in dotted decimal. An IPv6 address follows RFC 5952, in brackets and without its zone. The port has no leading
// zeros. An invalid host is only converted to lower case. Input that is already canonical is returned without an allocation.
func Canonical(s string) string {
	if isCanonical(s) {
		return s
	}
	return canonicalize(s)
}

func canonicalize(s string) string {
	s = strings.ToLower(s)
	bare, port := splitPort(s)
	name, ok := canonicalHost(bare)
	if port = canonicalPort(port); !ok || strings.HasPrefix(s, name) && s[len(name):] == port {
		return s
	}
	return name + port
}

// splitPort splits s into the host and the port, which keeps its colon. An IPv6 address without brackets has no port.
func splitPort(s string) (bare, port string) {
	at := strings.LastIndexByte(s, ':')
	if at < 0 || strings.Contains(s[at:], "]") || s[0] != '[' && strings.IndexByte(s, ':') != at {
		return s, ""
	}
	return s[:at], s[at:]
}

// canonicalPort removes leading zeros from a ":port". It returns "" if no number follows the colon.
func canonicalPort(port string) string {
	number := strings.TrimPrefix(port, ":")
	switch short := strings.TrimLeft(number, "0"); {
	case number == "":
		return ""
	case short == number:
		return port
	case short == "":
		return ":0"
	default:
		return ":" + short
	}
}

// canonicalHost returns the canonical form of a host without a port, and false if the host is invalid.
func canonicalHost(s string) (string, bool) {
	inner := s
	if strings.HasPrefix(s, "[") && strings.HasSuffix(s, "]") {
		inner = s[1 : len(s)-1]
	}
	addr, name, err := Parse(inner)
	if err != nil || name != "" {
		return name, err == nil && inner == s
	}
	// A zone only selects the interface for a link-local address, so it is not part of the host's identity.
	addr = addr.WithZone("")
	var buf [len("[ffff:ffff:ffff:ffff:ffff:ffff:255.255.255.255]")]byte
	b := addr.AppendTo(buf[:0])
	if addr.Is6() {
		b = append(addr.AppendTo(append(buf[:0], '[')), ']')
	}
	if string(b) == s {
		return s, true
	}
	return string(b), true
}
