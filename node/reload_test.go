package node

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

const certificateExpiry = "aquifer_tls_certificate_expiry_timestamp_seconds"

// runWith runs a node on loopback until the test ends.
func runWith(t *testing.T, environ ...string) *Node {
	t.Helper()
	n, err := New(mustConfig(t, append(environ, "AQUIFER_LISTEN=127.0.0.1:0", "AQUIFER_SHUTDOWN_QUIESCE_MS=0")...), Deps{FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	select {
	case <-n.Ready():
	case err := <-done:
		t.Fatal(err)
	}
	t.Cleanup(func() { cancel(); <-done })
	return n
}

// reloadWith replaces a file and reloads the node.
func reloadWith(t *testing.T, n *Node, path, text string) error {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return n.Reload()
}

func wantMetrics(t *testing.T, n *Node, lines ...string) {
	t.Helper()
	r, w := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil), httptest.NewRecorder()
	r.RemoteAddr = "127.0.0.1:1"
	auth.Grant(n.Handler(), mux.API).ServeHTTP(w, r)
	metrics := w.Body.String()
	for _, line := range lines {
		if !strings.Contains(metrics, "\n"+line+"\n") {
			t.Errorf("the metrics lack %s", line)
		}
	}
}

func TestReloadRotatesTokens(t *testing.T) {
	for setting, prefix := range map[string]string{"AQUIFER_API_TOKENS": "", "AQUIFER_ADMIN_TOKENS": "", "AQUIFER_USER_TOKENS": "ada="} {
		const long = "a-long-token-that-is-"
		prefix += long
		path := writeFile(t, prefix+"old\n")
		n := runWith(t, setting+"_FILE="+path, setting+"="+prefix+"fixed")
		wantValid := func(want string) {
			t.Helper()
			var valid []string
			for _, token := range []string{"", "old", "new", "fixed"} {
				if status, _ := callWith(t, n, long+token, "GET /jobs?user_id=ada", ""); status == 200 {
					valid = append(valid, token)
				}
			}
			if got := strings.Join(valid, " "); got != want {
				t.Errorf("%s: the valid tokens are %q, want %q", setting, got, want)
			}
		}
		wantValid("old fixed")
		for _, bad := range []string{prefix + "new\n" + prefix + "two words", "\n"} {
			if err := reloadWith(t, n, path, bad); err == nil || !strings.Contains(err.Error(), setting+"_FILE") || strings.Contains(err.Error(), "words") {
				t.Errorf("%s with %q: got %v", setting, bad, err)
			}
			wantValid("old fixed")
		}
		wantMetrics(t, n, `aquifer_reload_failures_total{source="tokens"} 2`, `aquifer_reload_failed{source="tokens"} 1`)
		for text, want := range map[string]string{prefix + "new": "new fixed", "# none\n": "fixed"} {
			if err := reloadWith(t, n, path, text); err != nil {
				t.Error(err)
			}
			wantValid(want)
		}
		wantMetrics(t, n, `aquifer_reload_failed{source="tokens"} 0`)
	}
}

func TestTokenFileWithoutTokensKeepsTheNodeClosed(t *testing.T) {
	n := runWith(t, "AQUIFER_USER_TOKENS_FILE="+writeFile(t, "# nobody yet\n"))
	if status, body := callWith(t, n, "", "GET /targets", ""); status != 401 {
		t.Errorf("got %d %s", status, body)
	}
}

// chainUntil returns a private key and a certificate for each expiry, in PEM.
func chainUntil(t *testing.T, expiries ...int64) string {
	t.Helper()
	public, private, keyErr := ed25519.GenerateKey(rand.Reader)
	key, encodeErr := x509.MarshalPKCS8PrivateKey(private)
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
	for _, expiry := range expiries {
		template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Unix(expiry, 0)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
		if err := errors.Join(keyErr, encodeErr, err); err != nil {
			t.Fatal(err)
		}
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return string(text)
}

func TestMetricsShowTheServedCertificateAndFailedReloads(t *testing.T) {
	chain, config := writeFile(t, chainUntil(t, 3000, 2000)), writeFile(t, "defaults: {rps: 1}")
	n := runWith(t, "AQUIFER_TLS_CERT_FILE="+chain, "AQUIFER_TLS_KEY_FILE="+chain, "CONFIG_PATH="+config)
	want := func(expiry, certificateFailed, configFailed int) {
		t.Helper()
		wantMetrics(t, n, fmt.Sprint(certificateExpiry, " ", expiry),
			fmt.Sprint(`aquifer_reload_failed{source="certificate"} `, certificateFailed),
			fmt.Sprint(`aquifer_reload_failed{source="config"} `, configFailed))
	}
	want(2000, 0, 0)
	if reloadWith(t, n, chain, "not a certificate") == nil {
		t.Error("an invalid certificate was accepted")
	}
	want(2000, 1, 0)
	_ = reloadWith(t, n, config, "defaults: {rps: fast}")
	_ = reloadWith(t, n, chain, chainUntil(t, 5000))
	want(5000, 0, 1)
}

func TestReloadRouteReportsTheOutcome(t *testing.T) {
	path := writeFile(t, "")
	n := runWith(t, "CONFIG_PATH="+path)
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("defaults: {rps: 1}\nroutes: {first: {url: 'http://a.test', max_concurrent: 5}}")
	got, err := n.Client().Reload(t.Context())
	if err != nil || got.Node != instanceOf(n).cfg.NodeID || !slices.Equal(got.Sources, []string{"config"}) || len(got.Warnings) != 1 {
		t.Errorf("got %+v, %v", got, err)
	}
	write("routes: {second: {url: 'http://a.test', rps: fast}}")
	if _, err := n.Client().Reload(t.Context()); !fault.Is(err, fault.Mismatch) || !strings.Contains(err.Error(), "routes.second.rps") {
		t.Errorf("got %v", err)
	}
	if routes := instanceOf(n).via.Load().Routes(); len(routes) != 1 || routes["first"] == nil {
		t.Errorf("the routes are %v", routes)
	}
}

func TestReloadRouteWithoutAFile(t *testing.T) {
	if status, body := callWith(t, runWith(t), "", "POST /reload", ""); status != 422 || !strings.Contains(body, "--config") {
		t.Errorf("got %d %s", status, body)
	}
}

// certificatePEM returns a certificate with its key.
func certificatePEM(t *testing.T, expires time.Time) []byte {
	public, private, keyErr := ed25519.GenerateKey(rand.Reader)
	template := &x509.Certificate{NotAfter: expires}
	der, certErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, encodeErr := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(keyErr, certErr, encodeErr); err != nil {
		t.Fatal(err)
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
}

func TestChangedCertificateNeedsNoReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		path := filepath.Join(t.TempDir(), "node.pem")
		n := newReloader(&env{deps: Deps{Logger: slog.New(slog.NewTextHandler(&log, nil))}}, nil)
		n.cfg.TLS = TLSConfig{CertFile: path, KeyFile: path}
		n.certificate.Store(new(certificate))
		go n.watchCertificate(t.Context())
		replace := func(contents []byte, want time.Time) {
			if err := os.WriteFile(path, contents, 0o600); err != nil {
				t.Fatal(err)
			}
			synctest.Sleep(time.Minute)
			if got := n.certificate.Load().expires; !got.Equal(want) {
				t.Errorf("the certificate expires at %v, want %v", got, want)
			}
		}
		first, second := time.Now().Add(time.Hour), time.Now().Add(2*time.Hour)
		replace(certificatePEM(t, first), first)
		replace(nil, first)
		replace(certificatePEM(t, second), second)
		if text := log.String(); strings.Count(text, "loaded the") != 2 || strings.Count(text, "ERROR") != 1 {
			t.Error(text)
		}
	})
}

func TestTheSameFileKeepsItsDigest(t *testing.T) {
	c := Config{Routes: map[string]Route{"a": {Backends: []Backend{{}}}}}
	if sum := c.fileSum(); hex.EncodeToString(sum[:8]) != "8f0511fa0c6b6fc0" {
		t.Errorf("got %x; give the digests in drift.message a new field number, once in each release", sum[:8])
	}
	before := c.fileSum()
	if c.Routes["a"].Backends[0].APIKey = "another"; c.fileSum() == before {
		t.Error("the digest ignores an API key")
	}
}
