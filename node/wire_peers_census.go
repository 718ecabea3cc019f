package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/api/fleet/diagnosis"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// adoptionTime is how long after a takeover the copies in a node's inbox are taken to come from it.
const adoptionTime = 10 * time.Minute

// loadCensus restores the table of the nodes that may hold work.
func (w *peerWiring) loadCensus(ctx context.Context) error {
	t := &w.census
	t.ID, t.Members, t.Regions = w.cfg.memberID(), w.otherMembers(), w.otherRegions()
	t.Records = w.storage.pairs
	w.fanout = fanout.Peers{Members: t.Members, Regions: t.Regions, Census: absentees{w}}
	if w.regions != nil {
		t.Region = w.cfg.Regions.Self
	}
	if w.cluster != nil {
		t.Cluster = w.cluster
	}
	t.FoundNoCopies = func() bool { return w.storage.replicator == nil }
	if r := w.storage.valkey; r != nil {
		t.FoundNoCopies = r.FoundNoCopies
		t.TakenOver = func(e census.Entry) bool { return !e.AtHolder && r.TakenOver(e.ID) && !r.LostSince(e.At) }
	}
	if h := w.storage.holders; h != nil {
		t.FoundNoCopies = h.FoundNoCopies
		t.TakenOver = func(e census.Entry) bool { return e.AtHolder && h.Replicator().TakenOver(e.ID) }
	}
	awaited, err := t.Load(ctx)
	if err != nil {
		return fmt.Errorf("read the table of nodes: %w", err)
	}
	if w.keys != nil && w.jobs.order != nil {
		w.keys.Await(awaited...)
		t.Awaited, w.keys.Released = w.keys.Awaited, t.Released
	}
	return nil
}

// absentees implements fanout.Census.
type absentees struct{ w *peerWiring }

func (a absentees) Away(ctx context.Context, listed []string, results bool) []string {
	if a.w.cluster == nil {
		return nil
	}
	return a.w.cluster.Away(ctx, listed, results)
}

func (a absentees) Cleared(id string) bool { return a.w.census.Cleared(id) }

func (a absentees) Lost(results bool) (regions []string, err error) {
	if a.w.regions == nil {
		return nil, nil
	}
	data := census.Work
	if results {
		data = census.Jobs
	}
	if failure := a.w.regions.Status().DiscoveryError; failure != "" || a.w.regions.Responding() == nil {
		err = errors.New("the list of regions may be incomplete: " + cmp.Or(failure, "discovery has not finished"))
	}
	return slices.DeleteFunc(a.w.census.RegionsWith(data), func(region string) bool { return !a.w.isAsleep(a.w.cfg.Regions, region) }), err
}

func (a absentees) Retired(region string) bool {
	// A takeover may have covered only some nodes, or have left jobs without a copy.
	takenOver := a.w.regionMoves.TakenOver(region) && !slices.Contains(a.w.census.RegionsWith(census.Jobs), region)
	return (takenOver || a.w.regionMoves.Retired(region)) && len(a.w.regions.Responding()[region]) == 0
}

// addCensus registers the exchange of the table, and this node's reports.
func (w *peerWiring) addCensus(ctx context.Context) error {
	t := &w.census
	var storeID string
	if s, ok := w.storage.local.(identified); ok {
		identity, err := s.Identity(ctx)
		if err != nil {
			return fmt.Errorf("read store identity: %w", err)
		}
		storeID = strconv.FormatUint(identity, 16)
	}
	var self atomic.Pointer[census.Entry]
	self.Store(&census.Entry{
		ID: t.ID, Region: t.Region, Address: w.cfg.Cluster.self().Address, StartedAt: time.Now().UnixMilli(), Unreplicated: w.storage.replicator == nil,
		Protocol: protocol.Current, Store: storeID, AtHolder: w.storage.holders != nil,
		CopiesTranscripts: w.sockets.copies != nil,
	})
	t.Self = func() census.Entry {
		e := *self.Load()
		e.Jobs = max(w.jobs.backlog()-w.jobs.records.OpenRequests(), 0) + w.heldJobs() // a web request ends with its node
		e.Leaving = w.draining.Load() || w.inDrainedRegion() && e.Jobs == 0
		e.TranscriptStore = census.NotOnDisk
		if w.sockets.usesDisk() {
			e.TranscriptStore = census.OnDisk
		}
		e.Transcripts, e.UncopiedTranscripts = w.countTranscripts(e)
		if e.Uncopied = e.Jobs; w.storage.replicator != nil {
			e.Uncopied = min(w.storage.replicator.Status().JobsWithoutCopy, e.Jobs)
		}
		return e
	}
	if w.regions != nil {
		w.gauge("aquifer_regions_lost", "Other regions that have been silent for 30 s without a planned stop or a drain.", func() float64 {
			if w.draining.Load() { // the other regions no longer send it entries
				return 0
			}
			return diagnosis.CountLostRegions(w.regions.Status().Regions, t.Entries())
		})
	} else if w.cluster == nil {
		return nil
	}
	if s := w.sockets.transcripts; s != nil && s.Disk != nil {
		w.register(feature{Name: "count of transcripts", Run: s.Count})
	}
	w.register(w.censusFeature(&self))
	return nil
}

// countTranscripts returns how many transcripts are on the disk of the node that reports e, and how many lack a copy.
func (w *peerWiring) countTranscripts(e census.Entry) (all, uncopied int) {
	handedOff := e.Stopped && w.sockets.checkTranscripts != nil && e.TranscriptsUntil == 0
	if w.sockets.transcripts == nil || handedOff {
		return 0, 0
	}
	all = w.sockets.transcripts.Counted()
	if w.sockets.copies != nil {
		return all, w.sockets.copies.Ward.Uncopied(all)
	}
	return all, all
}

// censusFeature exchanges the table. self has the fields of the node's entry that change only with its final report.
func (w *peerWiring) censusFeature(self *atomic.Pointer[census.Entry]) feature {
	t := &w.census
	reportStop := func(ctx context.Context) {
		final := *self.Load()
		final.Stopped, final.TranscriptsUntil = true, w.sockets.transcriptsUntil.Load()
		final.ResultsUntil, final.BatchesUntil = 0, 0
		if w.handoff == nil || !w.handoff.CopiedAll() {
			final.ResultsUntil, final.BatchesUntil = census.ResultsUntil(ctx, w.finished.Uncopied)
		}
		self.Store(&final)
		t.Flush(ctx)
	}
	return feature{
		Name: "census", Run: t.Run, Configure: w.configureCensus,
		Routes: []mux.Route{
			{Pattern: "POST " + census.Path, Access: mux.Peer, Handler: t},
			{Pattern: "POST " + census.ListPath, Access: mux.Peer, Handler: http.HandlerFunc(t.ServeList)},
		},
		// The next round of the exchange may come after the peers have called AllLeaving.
		Drain: func(ctx context.Context) (wait func()) {
			ctx, cancel := context.WithCancel(ctx)
			announced := chans.Go(func() { t.Flush(ctx) })
			return func() { cancel(); <-announced }
		},
		// Members that stop together would miss the report from Stop, because their ports are closed by then.
		Closing: func(ctx context.Context, closeIfIdle func() bool) {
			if ctx.Err() != nil || !t.AllLeaving() || t.Self().Jobs > 0 || !closeIfIdle() {
				return
			}
			if w.sockets.checkTranscripts != nil {
				w.sockets.checkTranscripts()
			}
			reportStop(ctx)
			t.AwaitFinalReports(ctx)
		},
		Stop: func(deadline time.Time) error {
			ctx, cancel := context.WithDeadline(w.storage.superseded, flushDeadline(deadline))
			defer cancel()
			reportStop(ctx)
			return nil
		},
	}
}

func (w *peerWiring) configureCensus(c *api.Config) {
	t, r := &w.census, w.storage.replicator
	c.Peers = &w.fanout
	beforeNotFound(func(ctx context.Context, id job.ID) error {
		mayBeElsewhere := !t.AcceptedInRegion(id) || w.failover != nil && w.regionMoves.MovedWithin(time.Since(id.Time())+time.Minute)
		return t.CheckAbsent(ctx, id, func(region string) bool { return mayBeElsewhere && w.isAsleep(w.cfg.Regions, region) })
	})(c)
	if r == nil {
		return
	}
	c.TakeOver = func(ctx context.Context, node string, all bool) (int, error) {
		moved, err := r.Group().TakeOver(ctx, node, all)
		if err == nil {
			t.Record(census.Dead, t.Region, node)
			adopted := chans.Go(func() {
				if v := w.storage.valkey; v != nil { // a holder adopts the jobs during the takeover
					v.AwaitAdoption(ctx)
				}
			})
			t.AwaitTakeover(ctx, node) // so that the operator's next command does not miss the node
			<-adopted
			t.Flush(ctx)
		}
		return moved, err
	}
	c.Unrestored = func() string {
		if w.storage.valkey != nil && w.awaitsTakenCopies() {
			return t.ID
		}
		return r.Unrestored()
	}
}

// awaitsTakenCopies reports whether copies from a takeover may be on their way to a store, through this node.
func (w *peerWiring) awaitsTakenCopies() bool {
	t, r := &w.census, w.storage.valkey
	takenWithin := func(d time.Duration) bool {
		return t.TakenOverWithin(d) || w.failover != nil && w.regionMoves.TakenWithin(d)
	}
	outdated := takenWithin(min(time.Since(r.CheckedAt()), adoptionTime)) && !r.Refresh(context.Background())
	if outdated || w.failover != nil && w.failover.TakingOver() {
		return true
	}
	// Another member may have the evidence of a takeover before this one.
	mayBeTaken := takenWithin(adoptionTime) || slices.ContainsFunc(t.Away(census.Work, nil), r.Lapsed)
	s := r.Status()
	return mayBeTaken && s.JobsToAdopt > s.UnreadableCopies
}
