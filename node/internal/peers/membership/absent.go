package membership

import (
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// Away returns the members, other than the present ones, that may have unfinished work, or with results any job.
// A node that does not know its cluster yet returns fanout.UnknownMembers.
func (c *Cluster) Away(ctx context.Context, present []string, results bool) []string {
	if !c.cfg.Census.Learned(ctx) {
		return []string{fanout.UnknownMembers}
	}
	if results {
		return c.cfg.Census.Away(census.Jobs, present)
	}
	return c.cfg.Census.Away(census.Work, present)
}

// away is Away for callers that do not wait. It returns fanout.UnknownMembers only once that wait is over.
func (c *Cluster) away(data census.Data) []string {
	if c.cfg.Census.Unjoined() {
		return []string{fanout.UnknownMembers}
	}
	return c.cfg.Census.Away(data, c.PeerIDs())
}

// MaySend returns the former members that may run, or may return with work.
func (c *Cluster) MaySend() []string {
	ids := slices.Concat(c.Vanished(), c.away(census.Work), c.cfg.Census.Restarting())
	return slices.Compact(slices.Sorted(slices.Values(ids)))
}

// Gossips reports whether a member responds to a ping of the gossip, if the cluster has that.
func (c *Cluster) Gossips(id string) bool { return c.source.ping != nil && c.source.ping(id) }

// Cleared is census.Table.Cleared.
func (c *Cluster) Cleared(id string) bool { return c.cfg.Census.Cleared(id) }

// Unaccounted implements batches.Peers.
func (c *Cluster) Unaccounted(failed []string) []string {
	return append(slices.DeleteFunc(failed, c.Cleared), c.away(census.Batches)...)
}

// TranscriptHolders implements transcripts.Peers.
func (c *Cluster) TranscriptHolders(failed []string) []string {
	failed = slices.DeleteFunc(failed, c.cfg.Census.TranscriptsCleared)
	return append(failed, c.away(census.Transcripts)...)
}

// Departures implements sessions.Members.
func (c *Cluster) Departures() map[string]time.Time { return c.cfg.Census.Departures() }

// Refuses implements sessions.Members.
func (c *Cluster) Refuses(ctx context.Context, id string) bool { return c.cfg.Census.Refuses(ctx, id) }

// Lenders is a Cluster without the members that have given up their shares.
type Lenders struct{ *Cluster }

// PeerIDs implements lending.Peers.
func (l Lenders) PeerIDs() []string { return slices.DeleteFunc(l.Cluster.PeerIDs(), l.cfg.Census.Dead) }
