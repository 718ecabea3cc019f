package replication

import (
	"github.com/aquifer-fleet/aquifer/internal/fleetwire"
)

// stateFaults holds a sentence for each state in which Valkey responds, but keeps no reliable copies.
var stateFaults = map[string]string{
	"full":            "Valkey is full, so new jobs get no copy. Raise its maxmemory.",
	"replicas_behind": "Too few of Valkey's replicas confirm the copies of jobs. Restore them, or lower AQUIFER_REPLICATION_WAIT_REPLICAS.",
	"evicting":        "Valkey may evict the copies of jobs. Set its maxmemory-policy to noeviction.",
	"unverified":      "Valkey does not show whether it keeps the copies of jobs. Allow its user the command INFO.",
}

// Diagnose adds the faults of replication to GET /fleet/health.
func (r *Replicator) Diagnose(f *fleetwire.Findings) {
	status := r.Status()
	if text := stateFaults[status.State]; text != "" {
		f.Faultf("%s", text)
	}
	if status.UnreadableCopies > 0 {
		f.Faultf("Jobs wait because a node cannot read their copies in Valkey. Give all nodes the same AQUIFER_REPLICATION_KEYS.")
	}
}
