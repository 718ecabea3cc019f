package batches

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// Order selects the direction and the start of a list. The zero Order starts with the newest object.
type Order struct {
	OldestFirst bool
	// After is the ID after which the list starts. The object may be deleted, so a client can delete what it iterates over.
	After string
}

// Files returns the input, output and error files.
func (s *Service) Files(ctx context.Context, owner Owner, order Order) ([]batchwire.File, error) {
	return listOf(ctx, s, owner, order, func(o *object) (entries []entry[batchwire.File]) {
		for _, f := range o.files() {
			entries = append(entries, entry[batchwire.File]{f.ID, o.createdAt(f.ID), f})
		}
		return entries
	})
}

// Batches returns the batches.
func (s *Service) Batches(ctx context.Context, owner Owner, order Order) ([]batchwire.Batch, error) {
	return listOf(ctx, s, owner, order, func(o *object) []entry[batchwire.Batch] {
		if !IsBatchID(o.ID) {
			return nil
		}
		return []entry[batchwire.Batch]{{o.ID, o.CreatedAt, o.batch()}}
	})
}

// createdAt returns the time in Unix ms by which id is listed. id is that of the object, or of one of its batch's result files.
func (o *object) createdAt(id string) int64 {
	if id == o.ID {
		return o.CreatedAt
	}
	return o.record.State.EndedAt
}

// entry is a file or a batch with its position in a list.
type entry[T any] struct {
	id        string
	createdAt int64
	value     T
}

func listOf[T any](ctx context.Context, s *Service, owner Owner, order Order, entriesOf func(*object) []entry[T]) (list []T, err error) {
	c, err := s.readCatalog(ctx)
	if err != nil {
		return nil, err
	}
	var entries []entry[T]
	for _, o := range c.visible(owner) {
		entries = append(entries, entriesOf(o)...)
	}
	isStart := func(e entry[T]) bool { return e.id == order.After }
	if t := c.tombstones[order.After]; t != nil && owner.matches(t.Owner) && !slices.ContainsFunc(entries, isStart) {
		entries = append(entries, entry[T]{id: t.ID, createdAt: t.CreatedAt})
	}
	slices.SortFunc(entries, func(a, b entry[T]) int { return cmp.Or(cmp.Compare(a.createdAt, b.createdAt), cmp.Compare(a.id, b.id)) })
	if !order.OldestFirst {
		slices.Reverse(entries)
	}
	at := slices.IndexFunc(entries, isStart)
	if at < 0 && order.After != "" {
		return nil, cmp.Or[error](c.incomplete(), fault.New(fault.Invalid, "after must be an ID from this list, got %.80q", order.After))
	}
	for _, e := range entries[at+1:] {
		if !c.deleted(e.id) {
			list = append(list, e.value)
		}
	}
	return list, c.incomplete()
}

// IncompleteError is the fault of a list that lacks the objects of a node. The objects of the others come with it.
type IncompleteError struct{ Fault *fault.Error }

func (e IncompleteError) Error() string { return e.Fault.Error() }
func (e IncompleteError) Unwrap() error { return e.Fault }

// incomplete returns a fault if the catalog may lack headers. A client that took its list for the whole would pay for a batch again.
func (c *catalog) incomplete() error {
	if len(c.absent) == 0 {
		return nil
	}
	return IncompleteError{&fault.Error{
		Kind: fault.Unavailable, RetryAfter: time.Second,
		Detail: "the list is incomplete while these nodes do not respond: " + strings.Join(c.absent, ", "),
	}}
}
