package node

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/idempotency"
	"github.com/aquifer-fleet/aquifer/node/results"
)

// addSharedIdempotency registers the shared idempotency store, if keys or results are kept in Valkey.
func (n *Node) addSharedIdempotency(ctx context.Context, p *parts) error {
	if !n.cfg.shares() {
		return nil
	}
	identity, err := storeIdentity(ctx, p.local)
	if err != nil {
		return fmt.Errorf("read store identity: %w", err)
	}
	c := n.cfg.Remote
	p.shared, err = idempotency.New(results.Config{
		Target: n.cfg.Valkey.target(n.cfg.Valkey.URL), Node: n.cfg.nodeTag(), Instance: strconv.FormatUint(identity, 16),
		Timeout: c.Timeout(), TTL: c.TTL(), Claims: n.cfg.claimsKeys(), Clustered: n.cfg.Cluster.Enabled, Prefix: c.IdempotencyPrefix,
		Results: c.ResultEnabled, ResultPrefix: c.ResultPrefix, MaxBytes: c.ResultMaxBytes, AddRoundTrips: !n.cfg.hasClaimTimeout(),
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

// claimsKeys reports whether the node claims idempotency keys in Valkey. Drain mode with the Valkey sink implies that it does.
func (c *Config) claimsKeys() bool { return c.Remote.IdempotencyEnabled || c.Drain.toValkey() }

// shares reports whether the node uses the shared idempotency store, for keys or for results.
func (c *Config) shares() bool { return c.claimsKeys() || c.Remote.ResultEnabled }
