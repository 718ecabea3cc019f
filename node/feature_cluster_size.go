package node

import (
	"context"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// clusterSizeKey holds the number of nodes that last divided the shared limits, in decimal.
const clusterSizeKey = "cluster-size"

// addClusterSize registers the feature that stores the cluster's size for a restart without a member list. It returns the stored size, or 0.
func (n *Node) addClusterSize(ctx context.Context, p *parts) (last int) {
	records, ok := p.local.(store.KeyValues)
	if !ok || n.cfg.Cluster.Provider == providerStatic {
		return 0
	}
	if pairs, _ := records.ReadPairs(ctx, []byte(clusterSizeKey), []byte(clusterSizeKey+"\x00"), 1); len(pairs) > 0 {
		last, _ = strconv.Atoi(string(pairs[0].Value)) // after either error, the size is unknown
	}
	stored := last
	p.register(feature{name: "cluster size", run: func(ctx context.Context) error {
		for range ctxtime.Rounds(ctx, time.Second) {
			size := p.cluster.Nodes()
			if size == 0 || size == stored {
				continue
			}
			if records.WritePairs(ctx, []store.Pair{{Key: []byte(clusterSizeKey), Value: []byte(strconv.Itoa(size))}}) == nil {
				stored = size
			}
		}
		return nil
	}})
	return last
}
