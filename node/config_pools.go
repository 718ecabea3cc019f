package node

import (
	"maps"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/targets"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// poolsSection is the section of the YAML file that has a block for each pool.
const poolsSection = "pools"

// resolvePools computes the limits of the pools that the file lists. It returns nil if the file lists none.
func (f targetsFile) resolvePools(defaults Target) map[string]Target {
	if len(f.Pools) == 0 {
		return nil
	}
	base := Target(targets.PoolDefaults(targets.Target(defaults)))
	pools := make(map[string]Target, len(f.Pools))
	for id, b := range f.Pools {
		pools[id] = b.applyTo(base)
	}
	return pools
}

// poolProblems lists the invalid IDs and values under pools.
func (f targetsFile) poolProblems() []Problem {
	var list []Problem
	for _, id := range slices.Sorted(maps.Keys(f.Pools)) {
		path := poolsSection + "." + id
		if !job.ValidPoolID(id) {
			list = append(list, Problem{Name: path, Err: badName(job.PoolIDRule)})
		}
		list = append(list, f.Pools[id].problems(path)...)
	}
	return list
}
