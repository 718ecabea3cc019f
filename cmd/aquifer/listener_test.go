package main

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// writeCertificate writes a new self-signed certificate for 127.0.0.1 and a site, and its key, to one file.
func writeCertificate(t *testing.T, path string) *x509.CertPool {
	t.Helper()
	public, private, keyErr := ed25519.GenerateKey(rand.Reader)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	template.DNSNames = []string{"*.shop.test"}
	der, certErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, encodeErr := x509.MarshalPKCS8PrivateKey(private)
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := errors.Join(keyErr, certErr, encodeErr, os.WriteFile(path, text, 0o600)); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	return roots
}

func TestServeTLSReloadsTheCertificateOnSIGHUP(t *testing.T) {
	path := filepath.Join(t.TempDir(), "node.pem")
	roots, environ := writeCertificate(t, path), []string{"AQUIFER_TLS_CERT_FILE=" + path, "AQUIFER_TLS_KEY_FILE=" + path}
	c := serve(t, environ...)
	serves := func(when string) {
		transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
		defer transport.CloseIdleConnections()
		resp, err := (&http.Client{Transport: transport}).Get(strings.Replace(c.url, "http", "https", 1) + "/health")
		if err != nil {
			t.Fatalf("%s: %v", when, err)
		}
		if _ = resp.Body.Close(); resp.StatusCode != http.StatusOK || resp.ProtoMajor != 2 {
			t.Errorf("%s: got %s %s", when, resp.Proto, resp.Status)
		}
	}
	serves("at start")
	roots = writeCertificate(t, path)
	c.signal(syscall.SIGHUP)
	c.line("reloaded")
	serves("after a renewal")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.signal(syscall.SIGHUP)
	c.line("reload failed")
	serves("after an invalid file")

	var out strings.Builder
	args := []string{"health", "--server", strings.Replace(c.url, "127.0.0.1", "localhost", 1)}
	if code := run(&process{args: args, environ: environ, stdout: &out, stderr: &out}); code != exitDone {
		t.Errorf("the health check beside the node exits with %d: %s", code, &out)
	}
}

func TestCommandsReachALocalNodeWithASiteCertificate(t *testing.T) {
	own, other := filepath.Join(t.TempDir(), "node.pem"), filepath.Join(t.TempDir(), "other.pem")
	writeCertificate(t, own)
	writeCertificate(t, other)
	address := strings.Replace(serve(t, "AQUIFER_TLS_CERT_FILE="+own, "AQUIFER_TLS_KEY_FILE="+own).url, "http://127.0.0.1", "://localhost", 1)
	for _, c := range []struct {
		scheme, file string
		works        bool
	}{{"http", "", true}, {"https", own, true}, {"https", other, false}, {"https", "", false}} {
		for _, command := range []string{"status", "reload", "job submit --pool p --user u --delay 1h"} {
			var out strings.Builder
			args := append(strings.Fields(command), "--server", c.scheme+address)
			code := run(&process{args: args, environ: []string{"AQUIFER_TLS_CERT_FILE=" + c.file}, stdout: &out, stderr: &out})
			if (code == exitDone) != c.works {
				t.Errorf("%s with %+v exits with %d: %s", command, c, code, &out)
			}
		}
	}
}

func TestServeLogsItsLimits(t *testing.T) {
	c := launch(t, "AQUIFER_MEMORY_LIMIT_MB=700", "AQUIFER_DB_MAX_BYTES=123456789")
	if line := c.line("resource limits"); !strings.Contains(line, `"memory_limit_mb":700,"db_max_bytes":123456789`) {
		t.Error(line)
	}
}

func TestServeSendsJobsThroughTheOutboundProxy(t *testing.T) {
	requested := make(chan string, 1)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/work" {
			requested <- r.RequestURI
		}
		_, _ = io.WriteString(w, "done")
	}))
	defer proxy.Close()
	c := serve(t, "AQUIFER_EGRESS_PROXY=true", "HTTP_PROXY=", "http_proxy="+proxy.URL, "NO_PROXY=other.test")
	submit(t, c.url, client.Submission{UserID: "u", IdempotentKey: "k", Method: http.MethodGet, URL: "http://target.test/work"})
	if got := <-requested; got != "http://target.test/work" {
		t.Errorf("the proxy got %s", got)
	}
}
