package sessions

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/transcriptcopy"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// A takeover continues each copy as a higher branch of its transcript. If the original's node returns, its branch may
// have messages that the copy never got, as after a partition. That node adds the appended ones to the higher branch,
// marks the loss of any others, and then retires its own.

var (
	errNoRoom   = errors.New("the node takes no transcripts now")
	errUnmerged = errors.New("a copy has yet to be merged with another transcript of its session")
)

// everywhere is the result of a search among the members and the regions.
type everywhere struct{ members, regions answers }

func (s *Service) searchEverywhere(keys []transcript.Key) everywhere {
	return everywhere{s.searchMembers(keys...), s.regions.search(keys...)}
}

func (e everywhere) copiesOf(key transcript.Key) copies {
	found := make(copies)
	found.add(e.members, key, func(id string) route { return route{member: id} })
	found.add(e.regions, key, func(region string) route { return route{region: region} })
	return found
}

// branchAt returns the branch of a member's transcript, or false if it has not reported one.
func (e everywhere) branchAt(member string, key transcript.Key) (uint64, bool) {
	for _, c := range e.members[member].Copies {
		if c.Key == key && !c.Left {
			return c.Branch(), true
		}
	}
	return 0, false
}

// mayReappear reports whether another node may have a transcript of a session that it has not reported as open.
func (e everywhere) mayReappear(key transcript.Key, self string) bool {
	absent := slices.Concat(e.members.where(answer.mayHideTranscripts), e.regions.where(answer.mayHideTranscripts))
	return slices.ContainsFunc(absent, func(id string) bool { return id != self }) ||
		e.members.mayReopen(key) || e.regions.mayReopen(key)
}

// Adopt implements transcriptcopy.Holder.Adopt.
func (s *Service) Adopt(ctx context.Context, from *transcriptcopy.Store, group []transcriptmove.Copy) error {
	if err := s.awaitSettled(ctx); err != nil {
		return err
	}
	var keys, outdated []transcript.Key
	var list []transcriptmove.Position
	for _, c := range group {
		keys = append(keys, c.Key)
	}
	found := s.searchEverywhere(keys)
	for _, c := range group {
		if outdates(found.copiesOf(c.Key)[c.Epoch].Copy, c) {
			outdated = append(outdated, c.Key)
		} else {
			list = append(list, transcriptmove.Position{Key: c.Key})
		}
	}
	stored, err := s.acceptCopies(ctx, from, list)
	var adopted []transcript.Key
	for _, c := range group {
		switch accepted, offered := stored[c.Key]; {
		case accepted:
			adopted = append(adopted, c.Key)
			if c.Behind {
				s.markIncomplete(ctx, c.Session, route{member: s.NodeID})
			}
		case !offered:
		case s.mergeCopy(ctx, from.Catalog, c.Key, found):
			outdated = append(outdated, c.Key)
		case err == nil:
			err = errUnmerged
		}
	}
	if len(adopted) > 0 {
		s.announce(adopted...)
	}
	return errors.Join(err, from.Remove(ctx, adopted, true), from.Remove(ctx, outdated, false))
}

// outdates reports whether a transcript that a node has reported makes a holder's copy needless.
func outdates(other, held transcriptmove.Copy) bool {
	last := held.Bounds().At(held.Newest)
	switch {
	case other.Epoch != held.Epoch, other.Branch() != held.Branch():
		return false
	case other.Moves != held.Moves:
		return other.Moves > held.Moves // the holder has missed a move
	case other.Left:
		return true
	}
	// The node has the ward's disk, as under a new ID, unless it has only an earlier backup of that.
	return other.Newest >= held.Newest && other.Bounds().StreamID(last) == held.Bounds().StreamID(last)
}

// acceptCopies stores copies as this node's transcripts. It reports for each that it has finished whether the store has
// it.
func (s *Service) acceptCopies(
	ctx context.Context, from *transcriptcopy.Store, list []transcriptmove.Position,
) (map[transcript.Key]bool, error) {
	outcomes := make(map[transcript.Key]bool)
	for len(list) > 0 {
		parts, rest, err := from.Export(ctx, s.NodeID, list)
		if err != nil {
			return outcomes, err
		}
		var stored []bool
		err = s.whileReceiving(ctx, func() (err error) {
			if !s.receives() {
				return errNoRoom
			}
			stored, err = s.Store.Accept(ctx, parts, true)
			return err
		})
		if err != nil {
			return outcomes, err
		}
		for i, part := range parts {
			if part.Last() {
				outcomes[part.Key] = stored[i]
			}
		}
		list = rest
	}
	return outcomes, nil
}

// mergeCopy adds a copy that the store has refused to the transcript that is in its way. It reports whether the copy
// can go.
func (s *Service) mergeCopy(ctx context.Context, from transcript.Catalog, key transcript.Key, found everywhere) bool {
	held, err := from.Stat(ctx, key)
	best := found.copiesOf(key).best()
	switch {
	case err != nil:
		return false
	case held.Epoch == 0: // it has expired meanwhile
		return true
	case !best.opens():
		return best.Left && !found.mayReappear(key, s.NodeID) // it was deleted after it had left
	}
	return s.salvage(ctx, from, held, best, func(copied protocol.Cursor) bool { return copied.Seq >= held.Newest })
}

// salvage adds the appended events that only one transcript has to another that replaces it. If drop then returns true,
// it marks the loss of the remaining messages.
func (s *Service) salvage(
	ctx context.Context, from transcript.Catalog, own transcript.Summary, into located,
	drop func(copied protocol.Cursor) bool,
) bool {
	fork := own.At(transcriptmove.Fork(own.Bounds, into.Bounds()))
	s.copied.advance(own.Key, into.Epoch, fork)
	loses := s.hasBackendMessages(ctx, from, own, fork)
	if !drop(s.mendWith(ctx, from, own, into, true)) {
		return false
	}
	s.copied.forget(own.Key)
	if loses {
		s.markIncomplete(ctx, own.Session, into.route)
	}
	return true
}

// hasBackendMessages reports whether a backend has written any entry after a position. After an error, it assumes so.
// It omits those that were waiting for their copies in a crash, because no client has received them.
func (s *Service) hasBackendMessages(
	ctx context.Context, from transcript.Catalog, t transcript.Summary, at protocol.Cursor,
) bool {
	for at.Seq < t.Newest {
		page, err := from.ReadKey(ctx, t.Key, at, splitPage)
		if err != nil || len(page.Entries) == 0 {
			return true
		}
		for i := range page.Entries {
			e := &page.Entries[i]
			age := t.Updated.Sub(time.UnixMilli(e.RecordedAt))
			inCrash := t.Updated.Before(s.startedAt) && age < transcriptcopy.AwaitLimit
			if e.Direction == transcript.FromBackend && e.Type != protocol.TypeLoss && !e.Appended() && !inCrash {
				return true
			}
			at = e.Cursor
		}
	}
	return false
}

func (s *Service) markIncomplete(ctx context.Context, session string, at route) {
	if _, err := s.applyAt(ctx, at, websocket.Change{Session: session, Incomplete: true}); err != nil {
		s.Logger.WarnContext(ctx, "cannot mark a transcript that has lost messages", "error", err)
	}
}

// retireInto merges this node's branch of a transcript into a higher one, and reports whether it could then delete it.
func (s *Service) retireInto(ctx context.Context, own transcript.Summary, branch uint64, higher located) bool {
	return s.salvage(ctx, s.Catalog, own, higher, func(copied protocol.Cursor) bool {
		retired, err := s.Store.Retire(ctx, own.Key, branch, copied)
		return retired && err == nil
	})
}

// Retire implements transcriptcopy.Ward.Retire. It leaves a branch that it cannot merge now to mend.
func (s *Service) Retire(ctx context.Context, traces []transcriptmove.Copy) error {
	var retiring errgroup.Group
	retiring.SetLimit(parallelMerges)
	for _, trace := range traces {
		retiring.Go(func() error {
			own, err := s.Catalog.Stat(ctx, trace.Key)
			if err != nil || own.Epoch != trace.Epoch {
				return err
			}
			retired, err := s.retire(ctx, own, trace)
			if !retired {
				s.reportedSplits.Store(own.Key, nil)
			}
			return err
		})
	}
	return retiring.Wait()
}

func (s *Service) retire(ctx context.Context, own transcript.Summary, trace transcriptmove.Copy) (bool, error) {
	if transcriptmove.Fork(own.Bounds, trace.Bounds()) < own.Newest {
		found := s.searchEverywhere([]transcript.Key{own.Key})
		maps.DeleteFunc(found.members, func(id string, _ answer) bool { return id == s.NodeID })
		switch higher := found.copiesOf(own.Key)[own.Epoch]; {
		case higher.opens() && higher.Branch() > trace.Branch():
			return s.retireInto(ctx, own, trace.Branch(), higher), nil
		case found.mayReappear(own.Key, s.NodeID):
			return false, nil
		}
		// The transcript has been deleted since its takeover.
	}
	return s.Store.Retire(ctx, own.Key, trace.Branch(), own.At(own.Newest))
}

// unsettled returns an error while this node's store must count as absent.
func (s *Service) unsettled() error {
	if s.Copies == nil {
		return nil
	}
	return s.Copies.Ward.Unsettled()
}

// awaitSettled is unsettled after a short wait.
func (s *Service) awaitSettled(ctx context.Context) error {
	if s.Copies == nil {
		return nil
	}
	return s.Copies.Ward.AwaitSettled(ctx, moveWait)
}

// addCopies adds the copies of other nodes' transcripts to an answer. It must precede the search of the node's own
// store, to which a takeover moves them.
func (s *Service) addCopies(ctx context.Context, a *answer, keys []transcript.Key) error {
	if s.Copies == nil {
		return nil
	}
	found, err := s.Copies.Find(ctx, keys)
	for _, c := range found {
		if c.Adopting {
			a.Adopting = append(a.Adopting, c.Copy)
		} else {
			a.Entries = append(a.Entries, entry{Key: c.Key, Place: c.Ward, Copied: true})
		}
	}
	return errors.Join(err, s.unsettled())
}
