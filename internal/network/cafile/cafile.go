// Package cafile holds the certificate authorities of a file that may change while the node runs. Go reads SSL_CERT_FILE only once.
package cafile

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync/atomic"
)

// File is a PEM file of certificate authorities. A nil *File has none.
type File struct {
	Path string
	// Dirs are directories whose certificates are trusted too. They are read whenever the file has changed.
	Dirs []string

	text []byte // of the file in effect; the caller of Load owns it
	pool atomic.Pointer[x509.CertPool]
}

// Pool returns the authorities for a new connection, or nil before the first successful Load. The pointer changes only with the file.
// It is safe for concurrent use.
func (f *File) Pool() *x509.CertPool {
	if f == nil {
		return nil
	}
	return f.pool.Load()
}

// Load reads the file, and reports whether it has changed. After an error the previous authorities stay in effect.
func (f *File) Load() (changed bool, _ error) {
	text, err := os.ReadFile(f.Path)
	if err != nil || f.text != nil && bytes.Equal(text, f.text) {
		return false, err
	}
	pool := x509.NewCertPool() // x509.SystemCertPool would keep an authority that has left the file
	if !pool.AppendCertsFromPEM(text) || isDamaged(text) {
		return false, fmt.Errorf("%s must have at least one certificate in PEM, and no incomplete one", f.Path)
	}
	for _, dir := range f.Dirs {
		entries, _ := os.ReadDir(dir) // like crypto/x509, skip what cannot be read
		for _, entry := range entries {
			more, _ := os.ReadFile(filepath.Join(dir, entry.Name()))
			pool.AppendCertsFromPEM(more)
		}
	}
	f.text = text
	f.pool.Store(pool)
	return true, nil
}

var certificateStart = regexp.MustCompile(`(?m)^\s*-----BEGIN CERTIFICATE-----`)

// isDamaged reports whether a certificate is incomplete, as in a half-written file. AppendCertsFromPEM would skip it silently.
// A complete certificate that Go cannot parse is no damage, because the bundles of some systems have one.
func isDamaged(text []byte) bool {
	complete := 0
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if _, err := asn1.Unmarshal(block.Bytes, new(asn1.RawValue)); err == nil && block.Type == "CERTIFICATE" {
			complete++
		}
	}
	return complete < len(certificateStart.FindAllIndex(text, -1))
}
