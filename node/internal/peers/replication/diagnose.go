package replication

import (
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
)

// nearlyFullPercent is also the threshold of the alert AquiferValkeyNearlyFull.
const nearlyFullPercent = 80

// stateFaults holds a sentence for each state in which Valkey responds, but keeps no reliable copies.
var stateFaults = map[string]string{
	"full":            "Valkey is full, so new jobs get no copy. Raise its maxmemory.",
	"replicas_behind": "Too few of Valkey's replicas confirm the copies of jobs. Restore them, or lower AQUIFER_REPLICATION_WAIT_REPLICAS.",
	"evicting":        "Valkey may evict the copies of jobs. Set its maxmemory-policy to noeviction.",
	"unverified":      "Valkey does not show whether it keeps the copies of jobs. Allow its user the command INFO.",
}

// Diagnose adds the faults and notices of replication to GET /fleet/health.
func (r *Valkey) Diagnose(f *fleetwire.Findings) {
	status := r.Status()
	if text := stateFaults[status.State]; text != "" {
		f.Faultf("%s", text)
	} else if used, limit := r.Memory(); limit > 0 && used > limit/100*nearlyFullPercent {
		f.Noticef("Valkey uses over %d%% of its %d MB. Once it is full, new jobs get no copy. Give it more memory.", nearlyFullPercent, limit>>20)
	}
	if status.UnreadableCopies > 0 {
		f.Faultf("Jobs wait because a node cannot read their copies in Valkey. Give all nodes the same AQUIFER_REPLICATION_KEYS.")
	}
}
