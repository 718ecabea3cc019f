package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
)

// adaptToLocalTLS adapts base to a node on this machine, whose certificate is for its site and rarely for localhost.
func (f nodeFlags) adaptToLocalTLS(p *process, base *http.Transport) http.RoundTripper {
	u, err := url.Parse(f.url())
	if err != nil || u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback() {
		return base
	}
	secure := base.Clone()
	if u.Scheme == "https" {
		secure.TLSClientConfig = expectCertificate(p.env("AQUIFER_TLS_CERT_FILE"), u.Hostname())
		return secure
	}
	secure.TLSClientConfig = &tls.Config{InsecureSkipVerify: true} //nolint:gosec // an http URL verifies no server either
	return upgradingTransport{plain: base, secure: secure}
}

// expectCertificate also trusts the certificate in a file, and expects its name unless it covers host. It returns nil without one.
func expectCertificate(file, host string) *tls.Config {
	text, _ := os.ReadFile(file)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		leaf, err := x509.ParseCertificate(block.Bytes)
		if err != nil { // the key may come first
			continue
		}
		roots, err := x509.SystemCertPool() // the node may still serve the file's predecessor
		if err != nil {
			roots = x509.NewCertPool()
		}
		roots.AddCert(leaf)
		if leaf.VerifyHostname(host) != nil && len(leaf.DNSNames) > 0 {
			host = strings.Replace(leaf.DNSNames[0], "*", "any", 1)
		}
		return &tls.Config{RootCAs: roots, ServerName: host}
	}
	return nil
}

// upgradingTransport repeats a request over TLS if the port serves only that.
type upgradingTransport struct{ plain, secure http.RoundTripper }

func (t upgradingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.plain.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	wantsTLS := resp.StatusCode == http.StatusBadRequest && resp.Proto == "HTTP/1.0" && len(resp.Header) == 0 // as net/http responds
	repeatable := r.Body == nil || r.Body == http.NoBody || r.GetBody != nil
	if !wantsTLS || !repeatable {
		return resp, nil
	}
	_ = resp.Body.Close()
	r = r.Clone(r.Context())
	r.URL.Scheme = "https"
	if r.GetBody != nil {
		if r.Body, err = r.GetBody(); err != nil {
			return nil, err
		}
	}
	return t.secure.RoundTrip(r)
}
