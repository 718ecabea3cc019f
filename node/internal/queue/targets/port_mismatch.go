package targets

import (
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// portMismatches finds jobs that run on the defaults because their host has an entry only for another port. Its keys are
// the hosts of the YAML file without their ports, so its size does not depend on the jobs.
type portMismatches map[string]*portMismatch

type portMismatch struct {
	entries []string // the keys of Targets.Hosts with this host
	warned  atomic.Bool
}

func newPortMismatches(t Targets) portMismatches {
	all := make(portMismatches, len(t.Hosts))
	for _, entry := range slices.Sorted(maps.Keys(t.Hosts)) {
		host := WithoutPort(entry)
		if all[host] == nil {
			all[host] = new(portMismatch)
		}
		all[host].entries = append(all[host].entries, entry)
	}
	return all
}

// warn logs a mismatch once for each host in the YAML file. The caller passes a host that matched no entry.
func (all portMismatches) warn(logger *slog.Logger, host string) {
	m, ok := MatchHost(all, WithoutPort(job.HostOf(host)))
	if ok && !m.warned.Swap(true) {
		logger.Warn("jobs use the default limits because the YAML file lists their host only with another port; add an entry for this host",
			"host", host, "entries", m.entries)
	}
}
