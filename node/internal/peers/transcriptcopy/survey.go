package transcriptcopy

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// Any member may have copies from an earlier process of this node, or may have taken it over. So a ward asks each
// member until it has responded, and a former holder until its copies are gone. It does not wait for one that is
// absent.

// startPause is how often a starting node checks whether it knows its members.
const startPause = 50 * time.Millisecond

var errUnsurveyed = errors.New("the node has yet to compare its transcripts with their copies")

// Unsettled returns an error until the node has asked its members for their copies. Until then, its store must count as
// absent.
func (w *Ward) Unsettled() error {
	if chans.Poll(w.surveyed) {
		return nil
	}
	return errUnsurveyed
}

// AwaitSettled is Unsettled after a wait of up to limit.
func (w *Ward) AwaitSettled(ctx context.Context, limit time.Duration) error {
	if w.Unsettled() != nil {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		chans.Await(ctx, w.surveyed)
	}
	return w.Unsettled()
}

func (w *Ward) keepSurveying(ctx context.Context) {
	for range ctxtime.Rounds(ctx, startPause) {
		// Only an empty disk needs its holder, for which the roster waits a little.
		if w.Members.Settled() == nil && (w.Roster.Surveyed() == nil || w.Source.Exists()) {
			break
		}
	}
	w.survey(ctx)
	close(w.surveyed)
	for ctxtime.Sleep(ctx, tick) {
		w.survey(ctx)
	}
}

func (w *Ward) survey(ctx context.Context) {
	due := slices.DeleteFunc(w.Members.PeerIDs(), func(id string) bool {
		_, checked := w.checked.Load(id)
		return checked
	})
	exchange.AskAll(exchange.List{IDs: due}, func(id string) (struct{}, error) {
		w.checked.Store(id, nil) // first, because a stream that ends meanwhile must undo it
		done, err := w.check(ctx, id)
		if !done && !errors.Is(err, errors.ErrUnsupported) {
			w.checked.Delete(id)
		}
		return struct{}{}, nil
	})
}

// check takes the next step with one member, and reports whether none is left.
func (w *Ward) check(ctx context.Context, id string) (done bool, _ error) {
	m, err := send(ctx, w.Members, id, message{Op: opState, Ward: w.NodeID}, askTimeout)
	switch {
	case err != nil:
		return false, err
	case !m.Held:
		return true, nil
	case m.Adopted:
		return false, w.retire(ctx, id)
	case m.State.Sealed: // it reports the copies to searches until it has adopted them
		return false, nil
	}
	includes, err := w.Source.Includes(ctx, m.State.Stamp)
	if err != nil || includes {
		choice, _ := w.Roster.Mine()
		return includes && choice.Member.ID == id, err
	}
	w.Logger.InfoContext(ctx, "restoring transcripts from their copies", "holder", id)
	_, err = send(ctx, w.Members, id, message{Op: opTakeOver, Ward: w.NodeID}, writeTimeout)
	return false, err
}

// retire deletes the transcripts that a member has taken over, and then their traces there.
func (w *Ward) retire(ctx context.Context, id string) error {
	for from := new(transcript.Key); from != nil && w.Source.Exists(); {
		m, err := send(ctx, w.Members, id, message{Op: opSuperseded, Ward: w.NodeID, From: *from}, writeTimeout)
		if err == nil {
			err = w.Retire(ctx, m.Traces)
		}
		if err != nil {
			return err
		}
		from = m.Next
	}
	_, err := send(ctx, w.Members, id, message{Op: opRelease, Ward: w.NodeID}, writeTimeout)
	chans.Notify(w.wake) // a stream can begin now
	return err
}
