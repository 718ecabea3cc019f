package hostname

import "strings"

// isCanonical is the fast path of Canonical. It recognizes the common canonical hosts, with or without a port: a lower-case
// name whose last label begins with a letter, or a dotted-decimal IPv4 address. It may return false for other canonical
// hosts.
func isCanonical(s string) bool {
	host, port, hasPort := strings.Cut(s, ":")
	if hasPort && !isDecimal(port, 5) {
		return false
	}
	last := strings.LastIndexByte(host, '.') + 1
	if last == len(host) {
		return false
	}
	if c := host[last]; c < 'a' || c > 'z' {
		return isDottedQuad(host)
	}
	label := 0
	for i := range len(host) {
		switch c := host[i]; {
		case c >= 'a' && c <= 'z', c >= '0' && c <= '9', c == '-', c == '_':
			label++
		case c == '.' && label > 0:
			label = 0
		default:
			return false
		}
	}
	return true
}

// isDottedQuad reports whether s is an IPv4 address in dotted decimal.
func isDottedQuad(s string) bool {
	for range 3 {
		part, rest, ok := strings.Cut(s, ".")
		if !ok || !isOctet(part) {
			return false
		}
		s = rest
	}
	return isOctet(s)
}

func isOctet(s string) bool { return s == "0" || isDecimal(s, 3) && (len(s) < 3 || s <= "255") }

// isDecimal reports whether s is a positive number of at most maxDigits digits, without leading zeros.
func isDecimal(s string, maxDigits int) bool {
	if s == "" || len(s) > maxDigits || s[0] == '0' {
		return false
	}
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return false
		}
	}
	return true
}
