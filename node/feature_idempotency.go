package node

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/idempotency"
	"github.com/aquifer-fleet/aquifer/node/results"
)

// addSharedIdempotency registers the shared idempotency store, if keys or results are kept in Valkey.
func (n *Node) addSharedIdempotency(ctx context.Context, p *parts) error {
	if !n.cfg.shares() {
		return nil
	}
	identity, err := storeIdentity(ctx, p.store)
	if err != nil {
		return fmt.Errorf("read store identity: %w", err)
	}
	c := n.cfg.Remote
	p.shared, err = idempotency.New(results.Config{
		Target: link.Target{URL: n.cfg.Valkey.URL, CAFile: n.cfg.Valkey.CAFile}, Node: n.cfg.nodeTag(), Instance: strconv.FormatUint(identity, 16),
		Timeout: c.Timeout(), TTL: c.TTL(), Claims: n.cfg.claimsKeys(), Prefix: c.IdempotencyPrefix,
		Results: c.ResultEnabled, ResultPrefix: c.ResultPrefix, MaxBytes: c.ResultMaxBytes,
		Logger: n.deps.Logger, Registerer: n.deps.Registry,
	}, p.store)
	if err != nil {
		return fmt.Errorf("AQUIFER_VALKEY_URL: %w", err)
	}
	p.register(feature{
		name:  "shared idempotency store",
		start: p.shared.Start,
		run:   p.shared.Resync,
		stop:  func(time.Time) error { p.shared.Stop(); return nil },
	})
	return nil
}
