package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

const (
	systemHosts = "/etc/hosts"
	systemRoots = "/etc/ssl/certs/ca-certificates.crt"
)

// requireLoopbackOnly returns an error if a tool could reach another machine.
func requireLoopbackOnly(interfaces []net.Interface) error {
	for _, i := range interfaces {
		// Some kernels give each new namespace tunnel devices, which are down.
		if i.Flags&net.FlagLoopback == 0 && i.Flags&net.FlagUp != 0 {
			return fmt.Errorf("the network must have only loopback, but has %s: use .ci/e2e-tools", i.Name)
		}
	}
	return nil
}

// listenAs makes the hosts lead to the returned listener, with a certificate that the system trusts. It writes only below dir,
// whose files .ci/e2e-tools has mounted over the system's.
func listenAs(hosts []string, dir string) (net.Listener, error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	if err := requireLoopbackOnly(interfaces); err != nil {
		return nil, err
	}
	root, config, err := newAuthority()
	if err != nil {
		return nil, fmt.Errorf("issue the providers' certificate: %w", err)
	}
	names := "127.0.0.1 localhost\n127.0.0.1 " + strings.Join(hosts, "\n127.0.0.1 ") + "\n"
	if err := writeMounted(filepath.Join(dir, "hosts"), systemHosts, []byte(names)); err != nil {
		return nil, err
	}
	if err := writeMounted(filepath.Join(dir, "certs", filepath.Base(systemRoots)), systemRoots, root); err != nil {
		return nil, err
	}
	return tls.Listen("tcp", "127.0.0.1:443", config)
}

// catchAllHosts makes every other name lead to the listener of listenAs too, and serves h on port 80, so that the harness sees what
// a tool sends to any host.
func catchAllHosts(ctx context.Context, h http.Handler) error {
	queries, err := net.ListenPacket("udp", "127.0.0.1:53")
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = queries.Close() })
	plain, err := net.Listen("tcp", "127.0.0.1:80")
	if err != nil {
		return err
	}
	go func() { _ = harness.Serve(ctx, plain, h) }()
	go func() { _ = dns.ActivateAndServe(nil, queries, dns.HandlerFunc(resolveToLoopback)) }()
	return nil
}

func resolveToLoopback(w dns.ResponseWriter, query *dns.Msg) {
	response := new(dns.Msg).SetReply(query)
	response.RecursionAvailable = true
	if q := query.Question[0]; q.Qtype == dns.TypeA {
		response.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: q.Qclass}, A: net.IPv4(127, 0, 0, 1)}}
	}
	_ = w.WriteMsg(response) // the client asks again
}

// writeMounted writes a file that must be mounted at target.
func writeMounted(path, target string, data []byte) error {
	source, _ := os.Stat(path) // SameFile is false for a missing file
	mounted, _ := os.Stat(target)
	if !os.SameFile(source, mounted) {
		return fmt.Errorf("%s must be mounted at %s: use .ci/e2e-tools", path, target)
	}
	return os.WriteFile(path, data, 0o644)
}

// newAuthority returns a new CA's certificate as PEM, and a configuration with a certificate from that CA for any host.
func newAuthority() (root []byte, server *tls.Config, err error) {
	ca, err := certify(&x509.Certificate{
		Subject: pkix.Name{CommonName: "Test CA"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}, nil)
	if err != nil {
		return nil, nil, err
	}
	server = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	server.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		certificate, err := certify(&x509.Certificate{
			Subject: pkix.Name{CommonName: "Simulated providers"}, DNSNames: []string{hello.ServerName},
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		}, &ca)
		return &certificate, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Leaf.Raw}), server, nil
}

// certify returns a certificate for a new key. It is self-signed if issuer is nil.
func certify(template *x509.Certificate, issuer *tls.Certificate) (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, &key.PublicKey, issuer.PrivateKey)
	if err != nil {
		return tls.Certificate{}, err
	}
	leaf, err := x509.ParseCertificate(der)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}
