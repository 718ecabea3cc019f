package transcriptcopy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

// adoptGroup is how many copies share a search.
const adoptGroup = 256

// TakeOver implements holder.Companion.
func (h *Holder) TakeOver(ctx context.Context, ward string) error {
	s, err := h.storeOf(ctx, ward, false)
	if s == nil {
		return err
	}
	if err := h.seal(ctx, s); err != nil {
		return err
	}
	return h.adopt(ctx, s)
}

// seal begins a takeover, which Run then finishes, also after a restart.
func (h *Holder) seal(ctx context.Context, s *Store) error {
	if s.sealed.Load() {
		return nil
	}
	return s.exclusive(ctx, func() error {
		err := s.target.Seal(context.WithoutCancel(ctx))
		s.sealed.Store(err == nil)
		chans.Notify(h.sealed)
		return err
	})
}

func (h *Holder) adopt(ctx context.Context, s *Store) error {
	if s.adopted.Load() {
		return nil
	}
	copies, err := s.target.List(ctx)
	if err != nil {
		return err
	}
	for group := range slices.Chunk(copies, adoptGroup) {
		err = errors.Join(err, s.exclusive(ctx, func() error { return h.Adopt(ctx, s, group) }))
	}
	if err == nil && !s.adopted.Swap(true) {
		s.count.Store(0)
		if len(copies) > 0 {
			h.Logger.InfoContext(ctx, "transcripts taken over", "node", s.Ward, "transcripts", len(copies))
		}
	}
	return err
}

// Drop implements holder.Companion. It takes the copies over instead if the ward's store has never had them, and keeps
// the traces of a takeover until the ward has read them.
func (h *Holder) Drop(ctx context.Context, ward string) error {
	s, err := h.storeOf(ctx, ward, false)
	if s == nil {
		return err
	}
	state, err := s.target.State(ctx)
	if err != nil || s.adopting() {
		return err
	}
	m, err := send(ctx, h.Members, ward, message{Op: opIncludes, State: state}, askTimeout)
	switch {
	case errors.Is(err, errors.ErrUnsupported): // it runs without copies
		return h.removeIf(ctx, s, func() bool { return !s.adopting() })
	case err != nil:
		return fmt.Errorf("ask %s about its transcripts: %w", ward, err)
	case !m.Includes:
		return h.seal(ctx, s)
	}
	return h.removeIf(ctx, s, func() bool { return !s.sealed.Load() })
}

func (h *Holder) adopting() bool { return slices.ContainsFunc(h.all(), (*Store).adopting) }
