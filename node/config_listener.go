package node

import (
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/crosssite"
)

// TLSConfig holds the certificate of the API port. Without one, the port serves plain HTTP.
type TLSConfig struct {
	CertFile string `section:"TLS" env:"AQUIFER_TLS_CERT_FILE" unit:"path" doc:"PEM file with the certificate chain of the API port, which then serves only HTTPS. SIGHUP reloads it. See docs/operate/security.md."`
	KeyFile  string `env:"AQUIFER_TLS_KEY_FILE" unit:"path" doc:"PEM file with the certificate's private key."`
}

func (c TLSConfig) enabled() bool { return c.CertFile != "" }

func (c TLSConfig) load() (*tls.Certificate, *Problem) {
	certificate, err := tls.LoadX509KeyPair(c.CertFile, c.KeyFile)
	if err != nil {
		return nil, &Problem{Name: "AQUIFER_TLS_CERT_FILE and AQUIFER_TLS_KEY_FILE", Err: err}
	}
	return &certificate, nil
}

// tlsProblems checks the certificate, and that nothing is set up to reach the port with plain HTTP.
func (c *Config) tlsProblems() (list []Problem) {
	switch {
	case c.TLS == TLSConfig{}:
		return nil
	case c.TLS.CertFile == "":
		return []Problem{{Name: "AQUIFER_TLS_CERT_FILE", Err: errors.New("required with AQUIFER_TLS_KEY_FILE")}}
	case c.TLS.KeyFile == "":
		return []Problem{{Name: "AQUIFER_TLS_KEY_FILE", Err: errors.New("required with AQUIFER_TLS_CERT_FILE")}}
	}
	if _, problem := c.TLS.load(); problem != nil {
		list = append(list, *problem)
	}
	if c.Cluster.Enabled && strings.HasPrefix(strings.ToLower(c.Cluster.SelfAddr), "http://") {
		list = append(list, Problem{Name: "AQUIFER_CLUSTER_SELF_ADDR", Rule: "an https URL when AQUIFER_TLS_CERT_FILE is set", Value: shownURL(c.Cluster.SelfAddr)})
	}
	if provider := c.Regions.provider(); c.Regions.enabled() && (provider == regionsFlyDNS || provider == regionsFlyMachines) {
		list = append(list, Problem{Name: "AQUIFER_TLS_CERT_FILE", Err: errors.New(
			"cannot be used with the region provider " + provider + ", which reaches nodes with plain HTTP; list https URLs in AQUIFER_REGIONS")})
	}
	return list
}

// BrowserConfig lists the web pages that may use the node besides its own.
type BrowserConfig struct {
	AllowedOrigins []string `section:"Browsers" env:"AQUIFER_ALLOWED_ORIGINS" unit:"origins" doc:"Comma-separated origins, such as https://app.example.com, whose pages may send requests to the node; * allows all. See docs/operate/security.md."`
	AllowedHosts   []string `env:"AQUIFER_ALLOWED_HOSTS" unit:"hosts" doc:"Comma-separated public DNS names under which browsers reach a node without tokens over plain HTTP; * allows all."`
}

func (c BrowserConfig) problems() []Problem {
	list := originProblems("AQUIFER_ALLOWED_ORIGINS", c.AllowedOrigins)
	for _, host := range c.AllowedHosts {
		if host != "*" && !hostName(strings.ToLower(host)) {
			list = append(list, Problem{Name: "AQUIFER_ALLOWED_HOSTS", Rule: "* or a list of host names without port or path", Value: host})
		}
	}
	return list
}

func originProblems(name string, origins []string) (list []Problem) {
	for _, origin := range origins {
		if u, err := url.Parse(origin); origin != "*" && (err != nil || u.Host == "" || origin != u.Scheme+"://"+u.Host) {
			list = append(list, Problem{Name: name, Rule: "* or a list of scheme://host[:port] without a path", Value: origin})
		}
	}
	return list
}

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
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return n.certificate.Load(), nil },
	})
}

// loadCertificate reads the certificate for new connections. After an error the previous certificate stays in use.
func (n *Node) loadCertificate() error {
	if !n.cfg.TLS.enabled() {
		return nil
	}
	certificate, problem := n.cfg.TLS.load()
	if problem != nil {
		return &ConfigError{Problems: []Problem{*problem}}
	}
	n.certificate.Store(certificate)
	if leaf := certificate.Leaf; leaf != nil {
		n.deps.Logger.Info("loaded the TLS certificate", "expires", leaf.NotAfter)
	}
	return nil
}

// warnIfExposed logs that other machines can use the node without a token.
func (n *Node) warnIfExposed() {
	if addr, ok := n.addr.(*net.TCPAddr); ok && !addr.IP.IsLoopback() && !n.cfg.Auth.enabled() {
		n.deps.Logger.Warn("the API is open to other machines without a token; set AQUIFER_API_TOKENS and AQUIFER_ADMIN_TOKENS, "+
			"or set AQUIFER_LISTEN to a loopback address", "listen", n.cfg.Listen)
	}
}
