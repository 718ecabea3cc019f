package job

import (
	"net/url"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/internal/network/hostname"
)

// TargetOf returns the canonical scheme://host[:port] of a request's URL, or "" if the URL has no scheme or host. Equivalent
// spellings give the same result: the host goes through hostname.Canonical, and the scheme's default port is removed.
func TargetOf(rawURL string) string {
	scheme, rest, ok := strings.Cut(rawURL, "://")
	if !ok {
		return ""
	}
	rest = authority(rest)
	if scheme == "" || rest == "" {
		return ""
	}
	scheme, rest = strings.ToLower(scheme), hostname.Canonical(rest)
	switch scheme {
	case "http":
		rest = strings.TrimSuffix(rest, httpPort)
	case "https":
		rest = strings.TrimSuffix(rest, httpsPort)
	}
	start := len(scheme) + len("://")
	if strings.HasPrefix(rawURL, scheme) && strings.HasPrefix(rawURL[start:], rest) {
		return rawURL[:start+len(rest)] // a substring saves an allocation on this hot path
	}
	return scheme + "://" + rest
}

// authority returns the host[:port] at the start of rest, which is a URL without its scheme.
func authority(rest string) string {
	for i := range len(rest) { // faster than strings.IndexAny, which builds a set on every call
		switch rest[i] {
		case '/', '?', '#':
			return rest[:i]
		}
	}
	return rest
}

const httpPort, httpsPort = ":80", ":443"

// Host returns the target's host in the form that HostOf returns, or the PoolHost of a pool.
func (l Lane) Host() string {
	if id, ok := PoolOfTarget(l.Target); ok {
		return PoolHost(id)
	}
	_, at, _ := strings.Cut(l.Target, "://")
	return trimDefaultPort(at)
}

// HostOf returns the canonical form of a URL's host[:port], which names a target in the configuration and the API. The name covers
// both schemes, so the ports 80 and 443 are both removed.
func HostOf(hostPort string) string { return trimDefaultPort(hostname.Canonical(hostPort)) }

func trimDefaultPort(canonical string) string {
	return strings.TrimSuffix(strings.TrimSuffix(canonical, httpPort), httpsPort)
}

// TargetsAt returns every target whose HostOf is host: the http and the https target and, if host has no port, also http on port
// 443 and https on port 80. For a PoolHost it returns the pool's target.
func TargetsAt(host string) []string {
	if id, ok := PoolOfHost(host); ok {
		return []string{PoolTarget(id)}
	}
	all := []string{"http://" + host, "https://" + host}
	if strings.LastIndexByte(host, ':') <= strings.LastIndexByte(host, ']') {
		all = append(all, "http://"+host+httpsPort, "https://"+host+httpPort)
	}
	return all
}

// ValidHost reports whether hostPort is valid as the host[:port] of a job's URL and names a single host, not a pattern or a list.
func ValidHost(hostPort string) bool {
	u, err := url.Parse("http://" + hostPort)
	if err != nil || u.Host != hostPort || !validHost(u) {
		return false
	}
	_, _, err = hostname.Parse(u.Hostname())
	return err == nil
}

// validHost reports whether the host and port of u are valid in a job's URL.
func validHost(u *url.URL) bool {
	return u.Hostname() != "" && len(u.Host) <= maxHost && httpguts.ValidHostHeader(u.Host) && validPort(u.Port())
}
