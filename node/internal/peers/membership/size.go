package membership

import (
	"context"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// clusterSizeKey holds the number of nodes that last divided the shared limits, in decimal.
const clusterSizeKey = "cluster-size"

// StoredSize returns what KeepSize has stored, or 0.
func StoredSize(ctx context.Context, records store.KeyValues) (last int) {
	if pairs, _ := records.ReadPairs(ctx, []byte(clusterSizeKey), []byte(clusterSizeKey+"\x00"), 1); len(pairs) > 0 {
		last, _ = strconv.Atoi(string(pairs[0].Value)) // after either error, the size is unknown
	}
	return last
}

// KeepSize stores the cluster's size until ctx ends, for a restart without a member list.
func (c *Cluster) KeepSize(ctx context.Context, records store.KeyValues, stored int) {
	for range ctxtime.Rounds(ctx, time.Second) {
		size := c.Nodes()
		if size == 0 || size == stored {
			continue
		}
		if records.WritePairs(ctx, []store.Pair{{Key: []byte(clusterSizeKey), Value: []byte(strconv.Itoa(size))}}) == nil {
			stored = size
		}
	}
}
