package node

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/operations"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/erasure"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// addOperations makes the node follow the cancellations and deletions that have missed it, or another node whose jobs
// it gets.
func (w *peerWiring) addOperations(context.Context) error {
	history := w.cfg.history()
	longestWait := job.MaxDelayMS*time.Millisecond + w.cfg.QueuedTTL()
	c := operations.Config{
		Self: w.state.Self(), Table: w.state, Peers: &w.fanout, Absentees: missedNodes{w},
		Jobs: w.jobs.records, Users: erasure.Stored{Local: &w.erasure}, Logger: w.deps.Logger,
		HasTombstone: func(id job.ID) bool { return w.tombstones != nil && w.tombstones.Deleted(id) },
		Retention:    longestWait + max(w.cfg.CompletedTTL(), w.cfg.FailedTTL(), history.Completed, history.Failed),
		ParseFilter: func(params url.Values) (operations.Filter, error) {
			return fleetjobs.ParseFilter(params, fleetjobs.MaxLimit, fanout.Node)
		},
		Orphan: w.orphan,
	}
	if w.storage.valkey != nil {
		c.Copies = w.storage.valkey
	}
	w.operations = operations.New(c)
	w.jobs.runner.Worker.Cancelled, w.jobs.hookRunner.Drops = w.operations.Cancels, w.operations.DropsWebhook
	w.register(feature{Name: "operations", Configure: w.configureOperations})
	if w.taker.Copies != nil {
		w.taker.Copies = checkedImporter{w.taker.Copies, w.jobArrived}
	}
	return nil
}

func (w *peerWiring) configureOperations(c *api.Config) {
	c.Operations, c.Jobs = w.operations, w.operations.Shown()
	c.Results = checkedResults{c.Results, w.operations}
	c.AllHaveOperations = func() bool {
		memberLacks := func(id string) bool { return !w.memberProtocol(id).Has(protocol.Table) }
		return !slices.ContainsFunc(w.otherMembers().PeerIDs(), memberLacks)
	}
}

// checkedResults looks up a result only once the stored operations are applied.
type checkedResults struct {
	api.Results
	operations *operations.Service
}

func (r checkedResults) Result(ctx context.Context, key job.Key) (string, error) {
	r.operations.Await(ctx)
	return r.Results.Result(ctx, key)
}

// jobArrived is called for each job, finished or not, that the node has got from another.
func (w *peerWiring) jobArrived(j *job.Job) {
	w.operations.Arrived(j)
	w.jobs.groups.Arrived(j)
	w.jobs.regionKeys.Stored(j)
}

// checkedImporter reports the finished jobs that it stores.
type checkedImporter struct {
	handoff.Importer
	arrived func(*job.Job)
}

func (i checkedImporter) Import(ctx context.Context, copies []store.Handed) (int, error) {
	added, err := i.Importer.Import(ctx, copies)
	for _, h := range copies {
		i.arrived(h.Job)
	}
	return added, err
}

// missedNodes implements operations.Absentees.
type missedNodes struct{ w *peerWiring }

// entries returns the census entries of a node, or of those of a region's nodes that may return.
func (m missedNodes) entries(name string) []census.Entry {
	region, isRegion := strings.CutPrefix(name, "region ")
	if isRegion {
		return slices.DeleteFunc(m.w.census.Entries(), func(e census.Entry) bool {
			return e.Region != region || e.Has(census.Released)
		})
	}
	if e, found := m.w.census.Find(name); found || slices.Contains(m.w.otherMembers().PeerIDs(), name) {
		return []census.Entry{e}
	}
	return nil
}

func (m missedNodes) Nodes(name string) (nodes []fleetstate.NodeName) {
	for _, e := range m.entries(name) {
		nodes = append(nodes, fleetstate.NodeName{Region: e.Region, ID: e.ID})
	}
	return nodes
}

func (m missedNodes) Stopped(ctx context.Context, name string) bool {
	entries := m.entries(name)
	mayRun := func(e census.Entry) bool { return !m.isStopped(ctx, e) }
	return len(entries) > 0 && !slices.ContainsFunc(entries, mayRun)
}

func (m missedNodes) isStopped(ctx context.Context, e census.Entry) bool {
	t := &m.w.census
	switch {
	case !e.Protocol.Has(protocol.Table):
		return false // v0.13.0 runs its jobs when it returns
	case e.Region != t.Region:
		return e.Stopped || e.Has(census.Dead) // only its own region can probe it
	case e.Stopped && !slices.Contains(t.Members.PeerIDs(), e.ID):
		return true
	}
	return t.Refuses(ctx, e.ID) && (e.Stopped || !m.showsLife(ctx, e.ID))
}

// showsLife reports whether a member runs although its port refuses connections, as behind a firewall that rejects
// them.
func (m missedNodes) showsLife(ctx context.Context, id string) bool {
	provider, copies := m.w.cfg.Cluster.Provider, m.w.storage.valkey
	switch {
	case provider == providerGossip:
		return m.w.cluster.Gossips(id)
	case copies == nil:
		return provider == providerValkey && slices.Contains(m.w.cluster.PeerIDs(), id)
	}
	// The lease of a node that has just crashed needs a few seconds to lapse.
	ctx, cancel := context.WithTimeout(ctx, 2*copies.StaleAfter())
	defer cancel()
	for range ctxtime.Rounds(ctx, copies.StaleAfter()/20) {
		if copies.Lapsed(id) {
			return false
		}
	}
	return true
}

func (m missedNodes) Foreign() map[job.NodeTag]int64 {
	if m.w.failover == nil {
		return nil // no job moves between regions
	}
	return m.w.failover.Foreign()
}

func (m missedNodes) Released(node fleetstate.NodeName) bool {
	e, _ := m.w.census.Find(node.ID)
	return e.Region == node.Region && e.Has(census.Released)
}

// Emptied returns the nodes that were taken over, and the regions that were drained or taken over. Their disks keep
// finished jobs. Only one that may merely be cut off can have unfinished ones, which it has accepted since.
func (m missedNodes) Emptied(r operations.Request) (names []string) {
	t := &m.w.census
	if m.w.cluster == nil && m.w.regions == nil {
		return nil
	}
	deletes := r.Action == operations.Delete || r.Action == operations.DeleteUser
	for _, e := range t.Entries() {
		local := e.Region == t.Region
		switch {
		case e.Has(census.Released), r.OnlyRegion && !local:
		case !deletes && (e.Stopped || e.Has(census.Dead)):
		case !local && m.w.fanout.Census.Retired(e.Region):
			if deletes || m.w.regionMoves.TakenOver(e.Region) {
				names = append(names, fanout.Missing{Region: e.Region}.String())
			}
		case e.Has(census.TakenOver):
			names = append(names, e.ID)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
