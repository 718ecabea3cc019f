package fleet_test

import (
	"context"
	"encoding/base64"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestNodeWithAnotherGossipKeySaysThatItsTotalsAreIncomplete(t *testing.T) {
	fixture.RunCluster(t, "gossip", 1, func(t *testing.T, r *fixture.Cluster) {
		stranger := r.NewNode("stranger", func(c *node.Config) {
			c.Cluster.GossipKey = []string{base64.StdEncoding.EncodeToString(make([]byte, 32))}
		})
		r.Enroll(stranger, stranger.Name)
		stranger.Start()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		stats, err := stranger.Client().StatsIn(ctx, client.ScopeRegion)
		if err != nil || !slices.Contains(stats.MissingNodes, "other members") {
			t.Errorf("the missing nodes are %q, and the error is %v", stats.MissingNodes, err)
		}
		limited, err := stranger.Client().LimitTargetIn(ctx, client.ScopeRegion, "api.test", client.TargetLimits{RPS: new(1.0)})
		if err != nil || !slices.Contains(limited.MissingNodes, "other members") {
			t.Errorf("a limit is unconfirmed by %q, and the error is %v", limited.MissingNodes, err)
		}
	})
}
