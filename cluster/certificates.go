package cluster

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/network/dialerr"
)

func (f *Forwarder) usesTLS() bool {
	return strings.HasPrefix(f.Owners.candidates.get().roster.Self.Address, "https://")
}

// checkCertificates returns an error if a certificate cuts this node off from its peers. v is the result of polling them.
//
// A peer that rejects this node's certificate cannot report that, so the node connects to its own address. The first node with a bad
// certificate thus stops a rolling deployment, and the others stay ready.
func (f *Forwarder) checkCertificates(ctx context.Context, v pollResult) error {
	ctx, cancel := context.WithTimeout(ctx, authCheckTimeout)
	defer cancel()
	self := f.Owners.candidates.get().roster.Self
	_, own := f.serves(ctx, self)
	if invalidEverywhere(own) {
		return fmt.Errorf("the TLS certificate must be valid for %s, where the peers reach this node: %w", self.Address, own)
	}
	peerStopsItself := own == nil && invalidEverywhere(v.untrusted)
	if v.acceptedBy != "" || peerStopsItself {
		return nil
	}
	return v.untrusted
}

// invalidEverywhere reports whether err rejects a certificate for its names or dates, whichever authorities a node trusts.
func invalidEverywhere(err error) bool {
	return dialerr.BadCertificate(err) && !errors.As(err, new(x509.UnknownAuthorityError))
}
