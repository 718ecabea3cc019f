package node

import (
	"fmt"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

const peerSecretFileVariable = "AQUIFER_PEER_SECRET_FILE" //nolint:gosec // the name of a variable

// reloadPeerSecrets reads the peer secret's file again. After an error the previous secrets stay valid. The caller holds l.mu.
func (l *reloader) reloadPeerSecrets() ([]settings.Warning, error) {
	c := l.cfg.Cluster
	var err error
	if c.PeerSecret, err = settings.ReadSecrets(c.PeerSecretFile); err == nil {
		c.addSpareSecret()
		err = l.seal.SetSecrets(c.PeerSecret...)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", peerSecretFileVariable, err)
	}
	var r settings.Report
	if previous := *l.peerSecrets.Swap(&c.PeerSecret); !slices.Contains(previous, c.PeerSecret[0]) {
		r.Warnf(peerSecretFileVariable, "the node now signs with a secret that it did not have before, "+
			"so nodes that lack that secret reject it; to rotate, first add the new secret as the second line")
	}
	l.updateDigest()
	l.deps.Logger.Info("reloaded the peer secrets", "secrets", len(c.PeerSecret))
	return r.Warnings, nil
}
