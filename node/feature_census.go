package node

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/redirect"
)

const (
	// inventoryTimeout is how long a stopping node looks for the results or transcripts that it keeps.
	inventoryTimeout = 250 * time.Millisecond
	// adoptionTime is how long after a takeover the copies in a node's inbox are taken to come from it.
	adoptionTime = 10 * time.Minute
)

// loadCensus restores the table of the nodes that may hold work.
func (n *Node) loadCensus(ctx context.Context, p *parts) error {
	t := &p.census
	t.ID, t.Members, t.Regions = n.cfg.memberID(), p.otherMembers(), p.otherRegions()
	t.Records, _ = p.local.(store.KeyValues)
	if p.regions != nil {
		t.Region = n.cfg.Regions.Self
	}
	if p.cluster != nil {
		t.Cluster = p.cluster
	}
	if r := p.replicator; r != nil {
		t.TakenOver = func(e census.Entry) bool { return r.TakenOver(e.ID) && !r.LostSince(e.At) }
	}
	awaited, err := t.Load(ctx)
	if err != nil {
		return fmt.Errorf("read the table of nodes: %w", err)
	}
	if p.keys != nil && p.order != nil {
		p.keys.Await(awaited...)
		t.Awaited, p.keys.Released = p.keys.Awaited, t.Released
	}
	return nil
}

// addCensus registers the exchange of the table, and this node's reports.
func (n *Node) addCensus(p *parts) {
	t := &p.census
	var self atomic.Pointer[census.Entry]
	self.Store(&census.Entry{
		ID: t.ID, Region: t.Region, Address: n.cfg.Cluster.self().Address, StartedAt: time.Now().UnixMilli(), Unreplicated: p.replicator == nil,
	})
	t.Self = func() census.Entry {
		e := *self.Load()
		e.Jobs = max(p.backlog()-p.records.OpenRequests(), 0) + p.heldJobs() // a web request ends with its node
		e.Leaving = n.draining.Load() || p.inDrainedRegion() && e.Jobs == 0
		if e.Uncopied = e.Jobs; p.replicator != nil {
			e.Uncopied = min(p.replicator.Status().JobsWithoutCopy, e.Jobs)
		}
		return e
	}
	if p.regions != nil {
		promauto.With(n.deps.Registry).NewGaugeFunc(prometheus.GaugeOpts{
			Name: "aquifer_regions_lost", Help: "Other regions that have been silent for 30 s without a planned stop or a drain.",
		}, func() float64 {
			if n.draining.Load() { // the other regions no longer send it entries
				return 0
			}
			return lostRegions(p.regions.Status().Regions, t.Entries())
		})
	} else if p.cluster == nil {
		return
	}
	p.register(n.censusFeature(p, &self))
}

// censusFeature exchanges the table. self has the fields of the node's entry that change only with its final report.
func (n *Node) censusFeature(p *parts, self *atomic.Pointer[census.Entry]) feature {
	t := &p.census
	reportStop := func(ctx context.Context) {
		final := *self.Load()
		final.Stopped, final.TranscriptsUntil = true, p.transcriptsUntil.Load()
		final.ResultsUntil, final.BatchesUntil = p.resultsUntil(ctx)
		self.Store(&final)
		t.Flush(ctx)
	}
	return feature{
		name: "census", run: t.Run, configure: func(c *api.Config) { n.configureCensus(p, c) },
		routes: []mux.Route{
			{Pattern: "POST " + census.Path, Access: mux.Peer, Handler: t},
			{Pattern: "POST " + census.ListPath, Access: mux.Peer, Handler: http.HandlerFunc(t.ServeList)},
		},
		// The next round of the exchange may come after the peers have called AllLeaving.
		drain: func(ctx context.Context) (wait func()) {
			ctx, cancel := context.WithCancel(ctx)
			announced := async(func() { t.Flush(ctx) })
			return func() { cancel(); <-announced }
		},
		// Members that stop together would miss the report from stop, because their ports are closed by then.
		closing: func(ctx context.Context, calls *callDrain) {
			if ctx.Err() != nil || !t.AllLeaving() || t.Self().Jobs > 0 || !calls.closeIfIdle() {
				return
			}
			if p.checkTranscripts != nil {
				p.checkTranscripts()
			}
			reportStop(ctx)
			t.AwaitFinalReports(ctx)
		},
		stop: func(deadline time.Time) error {
			ctx, cancel := context.WithDeadline(p.superseded, usageDeadline(deadline))
			defer cancel()
			reportStop(ctx)
			return nil
		},
	}
}

// resultsUntil returns when the finished jobs that a stopping node has not copied to its peers expire, in Unix ms. batches covers only
// the records of batches and files among them.
func (p *parts) resultsUntil(ctx context.Context) (jobs, batches int64) {
	if p.handoff != nil && p.handoff.CopiedAll() {
		return 0, 0
	}
	ctx, cancel := context.WithTimeout(ctx, inventoryTimeout)
	defer cancel()
	type expiries struct{ jobs, batches int64 }
	var until atomic.Pointer[expiries]
	until.Store(&expiries{math.MaxInt64, math.MaxInt64}) // unless the store shows otherwise in time
	if s, ok := p.local.(membership.FinishedJobStore); ok {
		await(ctx, async(func() {
			var last expiries
			for h, err := range s.Finished(ctx) {
				if err != nil {
					return
				}
				if last.jobs = max(last.jobs, h.State.ExpiresAt); h.Job.IsRecord() {
					last.batches = max(last.batches, h.State.ExpiresAt)
				}
			}
			until.Store(&last)
		}))
	}
	found := until.Load()
	return found.jobs, found.batches
}

func (n *Node) configureCensus(p *parts, c *api.Config) {
	t, r := &p.census, p.replicator
	beforeNotFound(func(ctx context.Context, id job.ID) error {
		mayBeElsewhere := !t.AcceptedInRegion(id) || p.failover != nil && p.regionMoves.MovedWithin(time.Since(id.Time())+time.Minute)
		return t.CheckAbsent(ctx, id, func(region string) bool { return mayBeElsewhere && n.isAsleep(p, region) })
	})(c)
	if r == nil {
		return
	}
	c.TakeOver = func(ctx context.Context, node string) (int, error) {
		moved, err := r.TakeOver(ctx, node)
		if err == nil {
			t.Record(census.Dead, t.Region, node)
			t.Flush(ctx)
		}
		return moved, err
	}
	c.Unrestored = func() string {
		if s := r.Status(); s.JobsToAdopt > s.UnreadableCopies && t.TakenOverWithin(adoptionTime) {
			return t.ID
		}
		return r.Unrestored()
	}
}

// isAsleep reports whether a region of the fleet has no address, although no drain has emptied it.
func (n *Node) isAsleep(p *parts, region string) bool {
	if p.regions == nil || region == "" || p.regionMoves.Retired(region) {
		return false
	}
	for _, r := range p.regions.Status().Regions {
		if r.Name == region {
			return r.State == redirect.Asleep
		}
	}
	return len(n.cfg.Regions.Static)+len(n.cfg.Regions.FlyRegions) == 0 // discovery then lists only the regions that have Machines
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
