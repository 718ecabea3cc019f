package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// peerListTimeout is how long a page waits for a peer.
	peerListTimeout = 5 * time.Second
	// maxPeerPageBytes limits a peer's page, whose jobs may have long URLs.
	maxPeerPageBytes = 32 << 20
)

// errOlderRelease is why a peer rejects a valid filter. Every release rejects a parameter that it does not know, so no node applies
// only a part of a filter.
var errOlderRelease = errors.New("it runs an older release, which does not support this filter")

// peerLister is an optional interface of a Cluster.
type peerLister interface {
	// Ready returns a fault until the node knows its cluster.
	Ready() error
	// PeerIDs returns the IDs of the other nodes.
	PeerIDs() []string
	// Get sends a GET for path to one of them, and returns the result of read for the response.
	Get(ctx context.Context, id, path string, read func(status int, body io.Reader) error) error
}

// absenceTracker is an optional interface of a Cluster.
type absenceTracker interface {
	PeerIDs() []string
	// Away returns the members, other than the present ones, that may have unfinished work, or with results any job.
	Away(ctx context.Context, present []string, results bool) []string
	// Cleared reports whether a member that does not respond is known to have no job.
	Cleared(id string) bool
}

// skippedNode is a node whose jobs a page lacks.
type skippedNode struct {
	NodeID string `json:"node_id"`
	Error  string `json:"error"`
	Away   bool   `json:"away,omitzero"`
}

// selectInCluster is selectJobs for the jobs of every node. It skips and reports a peer that fails, because one dead node must not
// keep a user from cancelling the jobs of the others.
func (h *handler) selectInCluster(ctx context.Context, peers peerLister, f jobFilter) (selection, error) {
	if err := peers.Ready(); err != nil {
		return selection{}, err
	}
	ids := peers.PeerIDs()
	away, cleared := h.absentMembers(ctx, ids, f)
	pages := make([]selection, 1+len(ids))
	var asking sync.WaitGroup
	for i, id := range ids {
		asking.Go(func() {
			found, err := selectAtPeer(ctx, peers, id, f)
			if err != nil && !slices.Contains(cleared, id) {
				found = selection{skipped: []skippedNode{{NodeID: id, Error: err.Error()}}}
			}
			pages[1+i] = found
		})
	}
	var err error
	pages[0], err = h.selectLocal(ctx, f)
	pages[0].skipped = append(pages[0].skipped, away...)
	asking.Wait()
	return mergePages(pages, f.query.Limit), err
}

// absentMembers returns the members that are away with jobs for a filter, and those of the listed ones that need not respond. A node
// that has stopped with only results counts if the filter asks for finished jobs.
func (h *handler) absentMembers(ctx context.Context, listed []string, f jobFilter) (away []skippedNode, cleared []string) {
	t, ok := h.Cluster.(absenceTracker)
	if !ok {
		return nil, nil
	}
	finished := f.query.Webhook != job.WebhookPending && f.query.Status != job.Queued && (f.query.Status != "" || f.query.Webhook != "")
	for _, id := range t.Away(ctx, listed, finished) {
		away = append(away, skippedNode{NodeID: id, Error: "it is away, and may have jobs on its disk", Away: true})
	}
	return away, slices.DeleteFunc(slices.Clone(listed), func(id string) bool { return !t.Cleared(id) })
}

func selectAtPeer(ctx context.Context, peers peerLister, id string, f jobFilter) (found selection, err error) {
	ctx, cancel := context.WithTimeout(ctx, peerListTimeout)
	defer cancel()
	var got peerPage
	err = peers.Get(ctx, id, "/jobs?"+f.params.Encode(), func(status int, body io.Reader) error {
		switch status {
		case http.StatusOK:
			return json.NewDecoder(io.LimitReader(body, maxPeerPageBytes)).Decode(&got)
		case http.StatusBadRequest:
			return errOlderRelease
		default:
			return fmt.Errorf("it responded with status %d", status)
		}
	})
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
