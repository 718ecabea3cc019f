package transcriptcopy

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/holder"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// Members is the node's cluster.
type Members interface {
	exchange.Peers
	// Settled returns an error until the node has a usable member list.
	Settled() error
}

// WardConfig configures a Ward.
type WardConfig struct {
	NodeID  string
	Roster  holder.Roster
	Members Members
	Logger  *slog.Logger
}

// Ward keeps the copies of this node's transcripts up to date. It implements transcriptmove.Follower.
type Ward struct {
	WardConfig
	// Source is the store that has this Ward as its follower. Retire deletes the originals of some traces from it. Both
	// must be set before Run.
	Source transcriptmove.Source
	Retire func(ctx context.Context, traces []transcriptmove.Copy) error

	outbox   outbox
	wake     chan struct{} // signals that the outbox has updates
	surveyed chan struct{} // closed after the first survey
	checked  sync.Map      // the set of members that need no survey
	progress atomic.Pointer[progress]
}

// progress is the state of the copies at a holder. A Ward has none between two streams.
type progress struct {
	holder.Choice
	audited bool
	lacking int
	full    bool
	// unsupported means that the holder keeps no transcripts on its disk.
	unsupported bool
}

// NewWard returns a Ward. It starts nothing.
func NewWard(c WardConfig) *Ward {
	return &Ward{WardConfig: c, wake: make(chan struct{}, 1), surveyed: make(chan struct{})}
}

// Following implements transcriptmove.Follower.
func (w *Ward) Following() bool {
	if _, has := w.Roster.Mine(); !has {
		w.outbox.close()
	}
	return w.outbox.isOpen()
}

// Follow implements transcriptmove.Follower.
func (w *Ward) Follow(u transcriptmove.Update) {
	w.outbox.add(u)
	chans.Notify(w.wake)
}

// Await implements transcriptmove.Follower.
func (w *Ward) Await(ctx context.Context) { w.outbox.await(ctx) }

// Run sends the updates, and surveys the members, until ctx ends.
func (w *Ward) Run(ctx context.Context) error {
	var surveying sync.WaitGroup
	defer surveying.Wait()
	defer w.outbox.close()
	surveying.Go(func() { w.keepSurveying(ctx) })
	for ctx.Err() == nil {
		choice, has := w.Roster.Mine()
		switch {
		case !w.Source.Exists(): // the outbox stays open, so the first message waits for its copy too
		case !has:
			w.outbox.close()
		case w.sendTo(ctx, choice):
			continue
		}
		select {
		case <-w.wake:
		case <-time.After(tick):
		case <-ctx.Done():
		}
	}
	return nil
}

// sendTo runs one stream. It reports whether the next one may follow at once, with the updates that still wait.
func (w *Ward) sendTo(ctx context.Context, choice holder.Choice) (again bool) {
	s := &stream{Ward: w, to: choice}
	err := s.run(ctx)
	w.progress.Store(nil)
	w.checked.Delete(choice.Member.ID) // it may take this node over meanwhile
	switch {
	case err == nil: // the node has another holder
		return true
	case errors.Is(err, errRefused) && s.confirmed: // the holder has restarted
		return true
	case errors.Is(err, errors.ErrUnsupported):
		w.progress.Store(&progress{Choice: choice, unsupported: true})
	case s.confirmed && ctx.Err() == nil:
		w.Logger.InfoContext(ctx, "transcripts get no copies until their holder responds",
			"holder", choice.Member.ID, "error", err)
	}
	w.outbox.close()
	return false
}

// Uncopied returns how many of the node's transcripts have no current copy.
func (w *Ward) Uncopied(all int) int {
	if p := w.progress.Load(); p != nil && p.audited {
		return min(p.lacking, all)
	}
	return all
}

// complete also counts a holder that has all that it can take, because the copies at an earlier one only grow stale.
func (w *Ward) complete(epoch int64) bool {
	p := w.progress.Load()
	switch {
	case w.Unsettled() != nil:
		return false
	case !w.Source.Exists():
		return true
	case p == nil || p.Epoch != epoch:
		return false
	}
	return p.unsupported || (p.audited && (p.lacking == 0 || p.full))
}

// Diagnose adds a notice while copies are missing for a reason that only an operator can remove.
func (w *Ward) Diagnose(f *fleetwire.Findings) {
	switch p := w.progress.Load(); {
	case p == nil:
	case p.unsupported:
		f.Noticef("The WebSocket transcripts of %s have no copies, because its holder %s keeps no transcripts "+
			"on its disk.", w.NodeID, p.Member.ID)
	case p.full && p.lacking > 0:
		f.Noticef("Some WebSocket transcripts of %s have no copy, because its holder %s is short of room. "+
			"Free some disk space there, or raise AQUIFER_DB_MAX_BYTES.", w.NodeID, p.Member.ID)
	}
}
