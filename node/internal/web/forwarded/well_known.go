package forwarded

import "strings"

const wellKnown = "/.well-known/"

// WellKnownRoute returns NAME for the path /.well-known/KIND/via/NAME and those under it, and otherwise "". OAuth clients look there
// for the metadata of a URL that starts with /via/NAME (RFC 8414 and RFC 9728).
func WellKnownRoute(path string) string {
	rest, ok := strings.CutPrefix(path, wellKnown)
	if !ok {
		return ""
	}
	segments := strings.SplitN(rest, "/", 4)
	if len(segments) < 3 || segments[1] != "via" {
		return ""
	}
	return segments[2]
}

// WellKnownURL removes the path of the backend's base URL from a request for a route's metadata, because a server has that at its
// root. It returns any other absolute URL as it is.
func WellKnownURL(url, route string) string {
	head, _, _ := strings.Cut(url, "?")
	at := strings.Index(head, wellKnown)
	if at < 0 || WellKnownRoute(head[at:]) != route {
		return url
	}
	scheme, rest, _ := strings.Cut(url, "://")
	host, _, _ := strings.Cut(rest, "/")
	return scheme + "://" + host + url[at:]
}
