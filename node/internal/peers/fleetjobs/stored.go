package fleetjobs

import (
	"context"
	"encoding/base64"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/operations"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A cancellation or a deletion that misses a node is stored as an operation, by the node that has the client's request.
// One by filter is stored at its last page, because every node then applies the operation to the whole filter, and the
// later pages would count nothing.

// misses is what the earlier pages of a change have missed. It follows the separator in a cursor.
type misses struct {
	// Since is when the first of those pages began, in Unix ms.
	Since int64
	Names []string
}

const (
	missesSeparator = "~"
	// maxMisses bounds the work that a client can cause with a cursor of its own.
	maxMisses = 256
)

// cutMisses splits a cursor. It leaves an invalid one whole, which its parser then rejects.
func cutMisses(cursor string) (position string, m misses) {
	position, encoded, found := strings.Cut(cursor, missesSeparator)
	if !found {
		return cursor, m
	}
	text, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(text, &m) != nil || len(m.Names) > maxMisses {
		return cursor, misses{}
	}
	return position, m
}

func (m misses) appendTo(cursor string) string {
	text, _ := json.Marshal(m) // the names were decoded from JSON, or are the IDs of nodes
	return cursor + missesSeparator + base64.RawURLEncoding.EncodeToString(text)
}

// applyOrStore is apply for a change that is stored for the nodes that it misses.
func (s *Service) applyOrStore(ctx context.Context, c change, action operations.Action) (ChangePage, error) {
	if s.cfg.Operations == nil || c.from.Peer || c.filter.Scope == fanout.Node {
		return s.apply(ctx, c)
	}
	m, began := c.filter.misses, s.cfg.Operations.Now()
	page, err := s.apply(ctx, c)
	if err != nil {
		return page, err
	}
	if m.Names == nil {
		m.Since = began.UnixMilli()
	}
	m.Names = slices.Compact(slices.Sorted(slices.Values(append(m.Names, namesOf(page.SkippedNodes)...))))
	if page.NextCursor != "" {
		page.MayStillRun = m.Names != nil
		if page.MayStillRun && s.cfg.AllHaveOperations() { // v0.13.0 rejects such a cursor
			page.NextCursor = m.appendTo(page.NextCursor)
		}
		return page, nil
	}
	o := s.cfg.Operations.Store(ctx, c.filter.request(action), time.UnixMilli(m.Since), m.Names)
	page.OperationID, page.MayStillRun = o.ID, o.MayStillRun
	for i, n := range page.SkippedNodes {
		page.SkippedNodes[i].Stopped = o.Stopped[n.NodeID]
	}
	return page, nil
}

func namesOf(skipped []SkippedNode) (names []string) {
	for _, n := range skipped {
		names = append(names, n.NodeID)
	}
	return names
}

// request returns the operation that does to all pages what an action does to one.
func (f Filter) request(action operations.Action) operations.Request {
	params := f.Params()
	params.Del("cursor")
	params.Del("limit")
	return operations.Request{
		Action: action, User: f.query.UserID, Filter: params.Encode(), OnlyRegion: f.Scope != fanout.Fleet,
	}
}

// StoreIfAway handles the error of a client's request that cancels one job, or drops its webhook. If the job may be at
// a node that is away, it stores the request and adds that to the error.
func (s *Service) StoreIfAway(ctx context.Context, from Origin, r operations.Request, err error) error {
	if s.cfg.Operations == nil || from.Peer || !is(err, fault.Unavailable) {
		return err
	}
	if _, absent := s.cfg.Jobs.Get(ctx, r.Job); absent == nil {
		return err
	}
	o := s.cfg.Operations.StoreForUnreached(ctx, r, namesOf(s.withAbsentWithCopies(nil)))
	return withOperation(err, o.ID)
}

// withOperation adds to the message of an error that its request is stored. id may be empty.
func withOperation(err error, id string) error {
	if id == "" {
		return err
	}
	f := *apiwire.AsFault(err)
	f.Detail = strings.TrimPrefix(f.Detail+"; the request is stored as operation "+id+
		", which the job's node applies when it has the job", "; ")
	if peer, ok := errors.AsType[*PeerError](err); ok {
		return briefError(peer.Reply.Status, peer.Reply.Header, f.Detail)
	}
	return fmt.Errorf("%w: %w", &f, err)
}

// Changes implements operations.Changes with the dependencies of a Service.
type Changes struct{ Deps }

// Cancel implements operations.Changes.
func (c Changes) Cancel(ctx context.Context, id job.ID) error {
	_, err := c.Deps.Cancel(ctx, id)
	return err
}

// DropWebhook implements operations.Changes.
func (c Changes) DropWebhook(ctx context.Context, id job.ID) error { return c.Webhooks.Drop(ctx, id) }

// Delete implements operations.Changes. The jobs of a store that cannot delete stay hidden.
func (c Changes) Delete(ctx context.Context, jobs map[job.ID]job.Key) error {
	if c.Deps.Delete == nil {
		return nil
	}
	deleted := make(map[job.ID]bool)
	for id := range jobs {
		deleted[id] = true
	}
	if c.DeleteAnswers != nil {
		c.DeleteAnswers(deleted)
	}
	return c.Deps.Delete(ctx, jobs)
}

// FreeKeys implements operations.Changes.
func (c Changes) FreeKeys(
	ctx context.Context, r operations.Request, f operations.Filter, covers func(job.ID) bool,
) error {
	q := Deletion{User: r.User}
	if filter, byFilter := f.(Filter); byFilter {
		q.AllKeptKeys = filter.selectsKeptKeys()
	} else {
		q.IDs = []job.ID{r.Job}
	}
	_, err := freeKeptKeys(ctx, c.KeptKeys, q, covers)
	return err
}
