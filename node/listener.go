package node

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/crosssite"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

// crossSiteGuard returns the check of browser requests. It also allows the names that other settings give to the node.
func (c *Config) crossSiteGuard() crosssite.Guard {
	hosts := slices.Clone(c.Browsers.AllowedHosts)
	for _, own := range []string{c.Cluster.SelfAddr, c.Adapters.A2APublicURL} {
		if u, err := url.Parse(own); err == nil {
			hosts = append(hosts, u.Hostname())
		}
	}
	return crosssite.Guard{Origins: c.Browsers.AllowedOrigins, Hosts: hosts, TokenRequired: c.Auth.enabled()}
}

// secure returns l with TLS if the node has a certificate.
func (n *Node) secure(l net.Listener) net.Listener {
	if !n.cfg.TLS.enabled() {
		return l
	}
	return tls.NewListener(l, &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &n.certificate.Load().chain, nil },
	})
}

// certificate is the certificate chain of the API port. It is immutable.
type certificate struct {
	chain tls.Certificate
	// expires is the earliest expiry in the chain, because clients also reject an expired intermediate certificate.
	expires time.Time
}

// load reads the certificate, or reports why it cannot.
func (c TLSConfig) load(r *settings.Report) *certificate {
	chain, err := tls.LoadX509KeyPair(c.CertFile, c.KeyFile)
	r.AddError("AQUIFER_TLS_CERT_FILE and AQUIFER_TLS_KEY_FILE", err)
	loaded := &certificate{chain: chain}
	for _, der := range chain.Certificate {
		if parsed, err := x509.ParseCertificate(der); err == nil && (loaded.expires.IsZero() || parsed.NotAfter.Before(loaded.expires)) {
			loaded.expires = parsed.NotAfter
		}
	}
	return loaded
}

// loadCertificate reads the certificate for new connections. After an error the previous certificate stays in use.
func (n *Node) loadCertificate() error {
	if !n.cfg.TLS.enabled() {
		return nil
	}
	var r settings.Report
	loaded := n.cfg.TLS.load(&r)
	if err := errorOf(r); err != nil {
		return err
	}
	n.certificate.Store(loaded)
	n.deps.Logger.Info("loaded the TLS certificate", "expires", loaded.expires)
	return nil
}

// urlAttrs returns the log attributes with the URL of the console and the base URL of each route, as seen from this machine.
func (n *Node) urlAttrs() []any {
	addr, ok := n.addr.(*net.TCPAddr)
	if !ok {
		return nil
	}
	base := url.URL{Scheme: "http", Host: addr.String()}
	if addr.IP.IsUnspecified() {
		base.Host = "localhost:" + strconv.Itoa(addr.Port)
	}
	if n.cfg.TLS.enabled() {
		base.Scheme = "https"
	}
	attrs := []any{"console", base.String() + "/console/"}
	var routes []string
	for _, name := range slices.Sorted(maps.Keys(n.cfg.Routes)) {
		routes = append(routes, base.String()+"/via/"+name)
	}
	if routes != nil {
		attrs = append(attrs, "routes", routes)
	}
	return attrs
}

// warnIfExposed logs that other machines can use the node without a token.
func (n *Node) warnIfExposed() {
	addr, ok := n.addr.(*net.TCPAddr)
	exposed := ok && !addr.IP.IsLoopback()
	if !exposed || n.cfg.Auth.enabled() {
		return
	}
	for _, route := range n.cfg.viaRoutes() {
		if route.RestrictsUsers() {
			n.deps.Logger.Warn("the API is open to other machines without a token, so anyone can evade the limits of users; "+
				"set AQUIFER_USER_TOKENS_FILE and AQUIFER_ADMIN_TOKENS_FILE", "listen", n.cfg.Listen)
			return
		}
	}
	n.deps.Logger.Warn("the API is open to other machines without a token; set AQUIFER_API_TOKENS and AQUIFER_ADMIN_TOKENS, "+
		"or set AQUIFER_LISTEN to a loopback address", "listen", n.cfg.Listen)
}
