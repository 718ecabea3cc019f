package node

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

const certificateCheckInterval = 10 * time.Second

// watchCertificate serves a renewed certificate without a reload, because cert-manager only replaces the files.
func (n *Node) watchCertificate(ctx context.Context) error {
	failures := 0
	for ctxtime.Sleep(ctx, certificateCheckInterval) {
		err := n.renewCertificate()
		if err == nil {
			failures = 0
			n.reloads.record(sourceCertificate, nil)
			continue
		}
		failures++
		if failures == 2 { // the first check may have fallen between the writes of the two files
			n.reloads.record(sourceCertificate, err)
			n.deps.Logger.Error("the TLS files are invalid; keeping the previous certificate", "error", err)
		}
	}
	return nil
}

// renewCertificate loads the certificate if it has changed.
func (n *Node) renewCertificate() error {
	n.reloads.mu.Lock()
	defer n.reloads.mu.Unlock()
	served, stored := n.certificate.Load(), n.cfg.TLS.load(new(settings.Report)) // loadCertificate reports invalid files
	if served == nil || slices.EqualFunc(served.chain.Certificate, stored.chain.Certificate, bytes.Equal) {
		return nil
	}
	return n.loadCertificate()
}
