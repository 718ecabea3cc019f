package api

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// peerListTimeout is how long a page waits for a peer.
const peerListTimeout = 5 * time.Second

// skippedNode is a node whose jobs a page lacks.
type skippedNode struct {
	NodeID string `json:"node_id"`
	Error  string `json:"error"`
	Away   bool   `json:"away,omitzero"`
}

// skippedOf describes missing nodes and regions. A region that does not respond counts as away, because it may be lost.
func skippedOf(missing []fanout.Missing) (skipped []skippedNode) {
	for _, m := range missing {
		silentRegion := m.Region != "" && !errors.Is(m.Err, errRejected)
		skipped = append(skipped, skippedNode{NodeID: m.String(), Error: m.Err.Error(), Away: silentRegion || errors.Is(m.Err, fanout.ErrAway)})
	}
	return skipped
}

// regionNames returns regions in the form of fanout.Missing.String.
func regionNames(regions []string) (names []string) {
	for _, region := range regions {
		names = append(names, fanout.Missing{Region: region}.String())
	}
	return names
}

// selectInScope merges one page of each node in the filter's scope.
func (h *handler) selectInScope(ctx context.Context, f jobFilter) (selection, error) {
	path := "/jobs?" + f.params.Encode()
	result, err := fanout.Ask(ctx, h.Peers, fanout.Request[selection]{
		Scope: f.scope, Timeout: peerListTimeout, Results: f.wantsFinished(),
		Self: func(ctx context.Context) (selection, error) { return h.selectLocal(ctx, f) },
		Member: func(ctx context.Context, id string) (selection, error) {
			return selectAtPeer(ctx, h.Cluster, id, path)
		},
		Region: func(ctx context.Context, name string) (selection, error) {
			return selectAtPeer(ctx, h.otherRegions(), name, path+"&scope=region")
		},
	})
	found := mergePages(result.All(), f.query.Limit)
	found.skipped = append(found.skipped, skippedOf(result.Missing)...)
	found.leftOut = regionNames(result.Retired)
	return found, err
}

// selectAtPeer gets a page from a member or a region.
func selectAtPeer(ctx context.Context, peers getter, id, path string) (found selection, err error) {
	got, err := getJSON[peerPage](peers, path)(ctx, id)
	if err != nil {
		return found, err
	}
	found.skipped, found.moving = got.SkippedNodes, got.Moving
	for _, s := range got.Jobs {
		jobID, err := job.ParseID(s.JobID)
		if err != nil {
			return found, err
		}
		found.jobs = append(found.jobs, selected{jobID, s})
	}
	if got.NextCursor != "" {
		found.next, err = parseCursor(got.NextCursor)
	}
	return found, err
}

// mergePages merges the nodes' pages for one cursor. The result ends where the first of them ends, because that node may have more
// jobs from there on. A finished job that a handoff has copied appears once.
func mergePages(pages []selection, limit int) (merged selection) {
	for _, p := range pages {
		merged.jobs, merged.skipped = append(merged.jobs, p.jobs...), append(merged.skipped, p.skipped...)
		merged.moving = merged.moving || p.moving
		if compareIDs(p.next, merged.next) > 0 {
			merged.next = p.next
		}
	}
	merged.jobs = slices.DeleteFunc(merged.jobs, func(j selected) bool { return compareIDs(j.id, merged.next) < 0 })
	slices.SortStableFunc(merged.jobs, func(a, b selected) int { return compareIDs(b.id, a.id) })
	merged.jobs = slices.CompactFunc(merged.jobs, func(a, b selected) bool { return a.id == b.id })
	merged.truncate(limit)
	return merged
}

func compareIDs(a, b job.ID) int { return bytes.Compare(a[:], b[:]) }
