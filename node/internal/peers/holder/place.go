package holder

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// place implements replication.Place.
type place struct{ s *Service }

func (place) Name() string { return "the holder" }

// call sends a request about this node's copies to its holder. The error wraps replication.ErrNoHolder if no running
// process could take the node over with them.
func (p place) call(ctx context.Context, c choice, q request) (response, error) {
	s := p.s
	if c.Holder == "" {
		return response{}, replication.ErrNoHolder
	}
	q.Node = s.cfg.Self.ID
	got, err := s.call(ctx, c.member(), q)
	if err != nil && ctx.Err() == nil && errors.Is(err, cluster.ErrConnClosed) { // a stopping holder closes its idle connections
		got, err = s.call(ctx, c.member(), q)
	}
	switch {
	case err == nil, errors.Is(err, replication.ErrInUse), errors.Is(err, errNewEpoch), errors.Is(err, errOldEpoch):
		s.own.answeredAt.Store(time.Now().UnixNano())
	case isRefused(err), errors.Is(err, errors.ErrUnsupported), errors.Is(err, errClosed):
		// A holder takes no ward over from copies that are older than its own start.
		return got, fmt.Errorf("%w: %w", replication.ErrNoHolder, err)
	case s.own.alone.Load() && !s.Fenced() && !errors.Is(err, replication.ErrNoLease):
		return got, fmt.Errorf("%w: %w", replication.ErrNoHolder, err)
	}
	return got, err
}

func isRefused(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }

func (p place) Renew(ctx context.Context, l replication.Lease) (replication.Renewal, error) {
	s := p.s
	s.checkComplete()
	c := s.choice()
	q := renewal{Lease: l, Choice: c, Address: s.cfg.Self.Address, Takeover: s.takeoverTime()}
	if last := s.own.lease.Load(); last.epoch == c.Epoch {
		q.Generation, q.Lease.Loaded = last.generation, ""
	}
	got, err := p.call(liveness.WithKind(ctx, liveness.Probe), c, request{Renew: &q})
	if errors.Is(err, errNewEpoch) {
		s.own.emptied.Store(c.Epoch)
		chans.Notify(s.wake)
	}
	if err != nil {
		return replication.Renewal{}, err
	}
	r := got.Renewed.Renewal
	if r.Full {
		s.noteFullHolder()
	}
	if r.Taken > 0 {
		s.fence.safeUntil.Store(0)
	}
	s.own.lease.Store(&leaseID{c.Epoch, got.Renewed.Generation, r.Taken == 0})
	unread := r.Inbox > s.replicator.Status().UnreadableCopies
	s.changeOwn(func(own *storedOwn) {
		if own.Choice.Epoch == c.Epoch {
			own.Choice.Confirmed = true
			own.Choice.Restoring = unread && (own.Choice.Restoring || !r.Continued)
		}
	})
	chans.Notify(s.fence.wake)
	return r, nil
}

func (p place) Release(ctx context.Context, l replication.Lease) error {
	p.s.saveOwn()
	_, err := p.call(ctx, p.s.choice(), request{Release: &l})
	return err
}

func (p place) Write(ctx context.Context, b replication.Batch) ([]replication.Outcome, bool, error) {
	c := p.s.choice()
	if c.Holder != "" && p.s.own.lease.Load().epoch != c.Epoch { // that holder may have this process's lease of an old epoch
		return nil, false, replication.ErrNoLease
	}
	got, err := p.call(ctx, c, request{Write: &b})
	if slices.Contains(got.Outcomes, replication.OutcomeFull) {
		p.s.noteFullHolder()
	}
	return got.Outcomes, err == nil, err
}

// pages iterates over one of the node's lists at its holder.
func (p place) pages(ctx context.Context, l listing) iter.Seq2[page, error] {
	return func(yield func(page, error) bool) {
		c := p.s.choice()
		for q := (pageRequest{List: l}); ; {
			got, err := p.call(ctx, c, request{Page: &q})
			q.After = got.Page.Next
			if !yield(got.Page, err) || err != nil || q.After.IsZero() {
				return
			}
		}
	}
}

func (p place) Inbox(ctx context.Context, handle func([]replication.Copy) error) error {
	r := p.s.replicator
	var unreadable []error
	for _, l := range []listing{inboxWork, inboxFinished} {
		for page, err := range p.pages(ctx, l) {
			if err != nil || p.s.node.Draining() {
				return err
			}
			copies, bad := r.Decode(page.Rows)
			unreadable = append(unreadable, bad...)
			if err := handle(copies); err != nil {
				return err
			}
		}
	}
	r.SetUnreadable(p.s.cfg.Self.ID, len(unreadable), errors.Join(unreadable[:min(1, len(unreadable))]...))
	return nil
}

// Restoring is also true until a node without a holder has asked its members for an earlier one.
func (p place) Restoring() bool {
	c := p.s.choice()
	return c.Restoring || (c.Holder == "" && !p.s.own.settled.Load())
}

func (p place) Held(ctx context.Context) iter.Seq2[[]job.ID, error] {
	return func(yield func([]job.ID, error) bool) {
		for page, err := range p.pages(ctx, heldIDs) {
			ids := make([]job.ID, len(page.Versions))
			for i, v := range page.Versions {
				ids[i] = v.ID
			}
			if !yield(ids, err) {
				return
			}
		}
	}
}

func (p place) Taken(ctx context.Context) iter.Seq2[[]replication.Version, error] {
	return func(yield func([]replication.Version, error) bool) {
		for page, err := range p.pages(ctx, takenList) {
			if (len(page.Versions) > 0 || err != nil) && !yield(page.Versions, err) {
				return
			}
		}
	}
}

func (p place) ClearTaken(ctx context.Context, entries []replication.Version) error {
	if len(entries) == 0 {
		return nil
	}
	_, err := p.call(ctx, p.s.choice(), request{ClearTaken: entries})
	return err
}

// Left reports whether a job is on the taken list. The node that has it copies it elsewhere.
func (p place) Left(ctx context.Context, id job.ID) (bool, error) {
	got, err := p.call(ctx, p.s.choice(), request{Find: &query{IDs: []job.ID{id}, OnlyStates: true}})
	if errors.Is(err, replication.ErrNoHolder) {
		return false, nil
	}
	return slices.Contains(got.Answer.Taken, id), err
}
