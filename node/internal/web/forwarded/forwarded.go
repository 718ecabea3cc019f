// Package forwarded describes the calls that reach a route from outside /via/: at its own port, or under /.well-known/.
//
// The mark of a call to a port is a header, so that it stays with the call in the store, at the route's owner and in another region.
// Only the node with the client's connection decides whether to trust a proxy. It passes the resulting user on to other nodes.
//
// A call under /.well-known/ asks for the OAuth metadata of a route's MCP server, as in
// /.well-known/oauth-protected-resource/via/tools/mcp. That server must name its URL under /via/ as its resource.
package forwarded

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Header has the fields of a Client, separated by spaces. Only a node can set it, and it reaches no backend.
const Header = "X-Aqueduct-Forwarded"

// Client is where a call came from, and how it has addressed the port.
type Client struct{ IP, Scheme, Host string }

// In reports whether the headers of a request have the mark.
func In(h http.Header) bool { return h[Header] != nil }

// ByProxy reports whether the headers of a request show that it has passed a proxy.
func ByProxy(h http.Header) bool {
	return h["X-Forwarded-For"] != nil || h["X-Real-Ip"] != nil || h["Forwarded"] != nil || h["Via"] != nil
}

// ClientIn returns the Client of a marked request.
func ClientIn(h http.Header) Client { return parse(h.Get(Header)) }

// SetHost makes a marked request one for a host, in the mark and in X-Forwarded-Host.
func SetHost(h http.Header, host string) {
	c := ClientIn(h)
	h.Set(Header, c.IP+" "+c.Scheme+" "+host)
	h.Set("X-Forwarded-Host", host)
}

func parse(value string) (c Client) {
	c.IP, value, _ = strings.Cut(value, " ")
	c.Scheme, c.Host, _ = strings.Cut(value, " ")
	return c
}

// Cut returns the Client in a call's headers, and a copy of the other headers. Without the mark, it returns headers as they are.
func Cut(headers []job.Header) (_ Client, rest []job.Header, found bool) {
	at := slices.IndexFunc(headers, func(h job.Header) bool { return h.Name == Header })
	if at < 0 {
		return Client{}, headers, false
	}
	return parse(headers[at].Value), slices.Concat(headers[:at], headers[at+1:]), true
}

// Headers returns the X-Forwarded-* headers for a request that has the given ones. It extends the list of addresses, and keeps the
// host and the scheme that a gateway in front of the node has stated.
func (c Client) Headers(sent []job.Header) []job.Header {
	var addresses []string
	stated := "" // in X-Forwarded-Proto
	for _, h := range sent {
		switch h.Name {
		case "X-Forwarded-For":
			addresses = append(addresses, h.Value)
		case "X-Forwarded-Host":
			c.Host = h.Value
		case "X-Forwarded-Proto":
			stated = h.Value
		case "X-Forwarded-Ssl", "X-Forwarded-Protocol": // gunicorn rejects a request in which X-Forwarded-Proto contradicts these
			if c.Scheme = "http"; slices.Contains([]string{"on", "ssl", "https"}, strings.ToLower(h.Value)) {
				c.Scheme = "https"
			}
		}
	}
	return []job.Header{
		{Name: "X-Forwarded-For", Value: strings.Join(append(addresses, c.IP), ", ")},
		{Name: "X-Forwarded-Host", Value: c.Host},
		{Name: "X-Forwarded-Proto", Value: cmp.Or(stated, c.Scheme)},
	}
}

// SchemeIn returns the scheme in headers that include the result of Client.Headers.
func SchemeIn(headers []job.Header) string {
	for _, h := range slices.Backward(headers) {
		if h.Name == "X-Forwarded-Proto" {
			return h.Value
		}
	}
	return ""
}
