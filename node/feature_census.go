package node

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/fleet/census"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// addCensus registers the exchange through which the fleet remembers this node after it has gone.
func (n *Node) addCensus(p *parts) *census.Table {
	self := census.Entry{ID: n.cfg.memberID(), Address: n.cfg.Cluster.self().Address}
	table := &census.Table{Peers: []exchange.Peers{p.otherMembers(), p.otherRegions()}}
	table.Records, _ = p.local.(store.KeyValues)
	table.Self = func() census.Entry {
		e := self
		e.Jobs = max(p.backlog()-p.records.OpenRequests(), 0) + p.heldJobs() // a web request ends with its node
		e.Leaving = n.draining.Load() || p.inDrainedRegion() && e.Jobs == 0
		if e.Uncopied = e.Jobs; p.replicator != nil {
			e.Uncopied = min(p.replicator.Status().JobsWithoutCopy, e.Jobs)
		}
		return e
	}
	if p.regions != nil {
		self.Region = n.cfg.Regions.Self
		promauto.With(n.deps.Registry).NewGaugeFunc(prometheus.GaugeOpts{
			Name: "aquifer_regions_lost", Help: "Other regions that have been silent for 30 s without a planned stop or a drain.",
		}, func() float64 {
			if n.draining.Load() { // the other regions no longer send it entries
				return 0
			}
			return lostRegions(p.regions.Status().Regions, table.Entries())
		})
	} else if p.cluster == nil {
		return table
	}
	if p.heir != nil {
		for _, former := range p.heir.Former() { // this node has their jobs, and counts them
			table.Add(census.Entry{ID: former.ID, Region: self.Region, At: time.Now().UnixMilli(), Leaving: true})
		}
	}
	p.register(feature{
		name: "census", run: table.Run, routes: []mux.Route{{Pattern: "POST " + census.Path, Access: mux.Peer, Handler: table}},
		stop: func(deadline time.Time) error {
			ctx, cancel := context.WithDeadline(p.superseded, usageDeadline(deadline))
			defer cancel()
			table.Flush(ctx)
			return nil
		},
	})
	return table
}

func (p *parts) inDrainedRegion() bool {
	return slices.ContainsFunc(p.features, func(f feature) bool { return f.regionDrained != nil && f.regionDrained() })
}

func lostRegions(regions []redirect.RegionStatus, entries []census.Entry) (count float64) {
	for _, r := range regions {
		last, known := census.LastOf(entries, r.Name)
		expected := r.State == redirect.Down || r.State == redirect.Asleep && known
		if expected && !last.Leaving && !last.Fresh(time.Now()) {
			count++
		}
	}
	return count
}
