package node

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

const certificateCheckInterval = 10 * time.Second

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
func (l *reloader) loadCertificate() error {
	if !l.cfg.TLS.enabled() {
		return nil
	}
	var r settings.Report
	loaded := l.cfg.TLS.load(&r)
	if err := errorOf(r); err != nil {
		return err
	}
	l.certificate.Store(loaded)
	l.deps.Logger.Info("loaded the TLS certificate", "expires", loaded.expires)
	return nil
}

// watchCertificate serves a renewed certificate without a reload, because cert-manager only replaces the files.
func (l *reloader) watchCertificate(ctx context.Context) error {
	return l.watch(ctx, sourceCertificate, l.renewCertificate)
}

// watchAuthorities does the same for the certificate authorities.
func (l *reloader) watchAuthorities(ctx context.Context) error {
	return l.watch(ctx, sourceAuthorities, func() error {
		_, err := l.loadAuthorities() // the start has logged the warnings
		return err
	})
}

// watch calls renew at each interval, and records a failure that lasts.
func (l *reloader) watch(ctx context.Context, source string, renew func() error) error {
	failures := 0
	for ctxtime.Sleep(ctx, certificateCheckInterval) {
		l.mu.Lock()
		err := renew()
		l.mu.Unlock()
		if err == nil {
			failures = 0
			l.record(source, nil)
			continue
		}
		failures++
		if failures == 2 { // the first check may have fallen between two writes
			l.record(source, err)
			l.deps.Logger.Error("the TLS files are invalid; keeping the previous contents", "source", source, "error", err)
		}
	}
	return nil
}

// renewCertificate loads the certificate if it has changed. The caller holds l.mu.
func (l *reloader) renewCertificate() error {
	served, stored := l.certificate.Load(), l.cfg.TLS.load(new(settings.Report)) // loadCertificate reports invalid files
	if served == nil || slices.EqualFunc(served.chain.Certificate, stored.chain.Certificate, bytes.Equal) {
		return nil
	}
	return l.loadCertificate()
}
