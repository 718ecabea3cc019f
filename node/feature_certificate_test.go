package node

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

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
		n := &Node{reloads: newReloads(), deps: Deps{Logger: slog.New(slog.NewTextHandler(&log, nil))}}
		n.cfg.TLS = TLSConfig{CertFile: path, KeyFile: path}
		n.certificate.Store(new(certificate))
		go n.watchCertificate(t.Context())
		replace := func(contents []byte, want time.Time) {
			if err := os.WriteFile(path, contents, 0o600); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			synctest.Wait()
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
