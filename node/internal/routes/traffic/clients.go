package traffic

import (
	"cmp"
	"net/netip"
	"strings"
)

// Browsers is the agent of all browsers, and of the bots that pose as one.
const Browsers = "browsers"

// agentOf returns the name that a program gives itself in its User-Agent, such as "curl" or "ExampleBot".
func agentOf(userAgent string) string {
	rest, posesAsBrowser := strings.CutPrefix(userAgent, "Mozilla/")
	if !posesAsBrowser {
		return cmp.Or(firstWord(userAgent), "no user agent")
	}
	if _, after, found := strings.Cut(rest, "compatible; "); found && !strings.HasPrefix(after, "MSIE") {
		return cmp.Or(firstWord(after), Browsers)
	}
	for _, suffix := range [...]string{"bot/", "Bot/", "pider/", "rawler/", "HeadlessChrome/"} {
		if at := strings.Index(rest, suffix); at >= 0 {
			return firstWord(rest[strings.LastIndexAny(rest[:at], " (;")+1:])
		}
	}
	return Browsers
}

func firstWord(text string) string {
	if end := strings.IndexAny(text, "/ ;()"); end >= 0 {
		return text[:end]
	}
	return text
}

// networkOf returns the /24 or the /48 of a user who is known only by address, and otherwise "". To save an allocation, it returns only
// the first three numbers of an IPv4 address.
func networkOf(user string) string {
	address, found := strings.CutPrefix(user, "ip-")
	if !found {
		return ""
	}
	addr, err := netip.ParseAddr(address)
	switch {
	case err != nil:
		return ""
	case addr.Is4():
		return address[:strings.LastIndexByte(address, '.')]
	}
	return netip.PrefixFrom(addr, 48).Masked().String()
}

// networkName completes a result of networkOf.
func networkName(network string) string {
	if strings.Contains(network, "/") {
		return network
	}
	return network + ".0/24"
}
