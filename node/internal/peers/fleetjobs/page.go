package fleetjobs

import (
	"bytes"
	"errors"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxPageBytes limits the text that clients have chosen in the jobs of one page. The last job may exceed it.
const maxPageBytes = 1 << 20

// Page is the JSON form of one page of a job list. An empty page may still have a cursor.
type Page struct {
	Jobs []Summary `json:"jobs"`
	PageEnd
}

// PeerPage is the Page that a peer gets.
type PeerPage struct {
	Page
	Moving bool `json:"moving,omitzero"`
}

// PageEnd is what the pages of a list and of a change have in common.
type PageEnd struct {
	NextCursor   string        `json:"next_cursor,omitempty"`
	SkippedNodes []SkippedNode `json:"skipped_nodes,omitempty"`
	// LeftOut names the nodes and regions that are outside the scope. In the fleet, those are the silent
	// regions that were drained or taken over.
	LeftOut []string `json:"left_out,omitempty"`
}

// SkippedNode is a node or a region whose jobs a page lacks.
type SkippedNode struct {
	NodeID string `json:"node_id"`
	Error  string `json:"error"`
	Away   bool   `json:"away,omitzero"`
	// Stopped means that it is known not to run, and applies the stored change when it starts.
	Stopped bool `json:"stopped,omitzero"`
}

// skippedOf describes missing nodes and regions. A region that does not respond counts as away, because it may be lost.
func skippedOf(missing []fanout.Missing) (skipped []SkippedNode) {
	for _, m := range missing {
		silentRegion := m.Region != "" && !errors.Is(m.Err, fanout.ErrRejected)
		away := silentRegion || errors.Is(m.Err, fanout.ErrAway)
		skipped = append(skipped, SkippedNode{NodeID: m.String(), Error: m.Err.Error(), Away: away})
	}
	return skipped
}

// Selection is one page of the jobs that match a filter, from newest to oldest.
type Selection struct {
	Jobs    []Selected
	Next    job.ID // the last job that the page covers, or zero on the last page
	Skipped []SkippedNode
	LeftOut []string
	moving  bool // a job may have just gone to another member
}

// Selected is a job of any node.
type Selected struct {
	ID      job.ID
	Summary Summary
}

// Page returns the JSON form of s for the sender of a request.
func (s Selection) Page(to Origin) PeerPage {
	page := Page{Jobs: make([]Summary, len(s.Jobs)), PageEnd: s.end()}
	for i, j := range s.Jobs {
		page.Jobs[i] = j.Summary
	}
	return PeerPage{Page: page, Moving: s.moving && to.Peer}
}

func (s Selection) end() PageEnd {
	return PageEnd{NextCursor: CursorOf(s.Next), SkippedNodes: s.Skipped, LeftOut: s.LeftOut}
}

// truncate ends the page after limit jobs, or earlier after maxPageBytes.
func (s *Selection) truncate(limit int) {
	size := 0
	for i, j := range s.Jobs {
		size += j.Summary.textBytes()
		if size >= maxPageBytes {
			limit = min(limit, i+1)
			break
		}
	}
	if len(s.Jobs) > limit {
		s.Jobs, s.Next = s.Jobs[:limit], s.Jobs[limit-1].ID
	}
}

// mergePages merges the nodes' pages for one cursor. The result ends where the first of them ends, because that node
// may have more jobs from there on. A finished job that a handoff has copied appears once.
func mergePages(pages []Selection, limit int) (merged Selection) {
	for _, p := range pages {
		merged.Jobs = append(merged.Jobs, p.Jobs...)
		merged.Skipped = append(merged.Skipped, p.Skipped...)
		merged.moving = merged.moving || p.moving
		if compareIDs(p.Next, merged.Next) > 0 {
			merged.Next = p.Next
		}
	}
	merged.Jobs = slices.DeleteFunc(merged.Jobs, func(j Selected) bool { return compareIDs(j.ID, merged.Next) < 0 })
	slices.SortStableFunc(merged.Jobs, func(a, b Selected) int { return compareIDs(b.ID, a.ID) })
	merged.Jobs = slices.CompactFunc(merged.Jobs, func(a, b Selected) bool { return a.ID == b.ID })
	merged.truncate(limit)
	return merged
}

func compareIDs(a, b job.ID) int { return bytes.Compare(a[:], b[:]) }

func (s Selection) ids() (ids []job.ID) {
	for _, j := range s.Jobs {
		ids = append(ids, j.ID)
	}
	return ids
}
