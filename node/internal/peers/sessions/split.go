package sessions

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// splitPage is how many entries are read at once.
const splitPage = 100

// split is a session that has a transcript here, and may have another elsewhere. It holds how far this one
// has been reconciled with each other transcript.
type split map[counterpart]protocol.Cursor

// counterpart is another transcript. One that has moved counts as new, because its new node must learn of the split.
type counterpart struct {
	route
	epoch, moves uint64
}

// copyPositions holds how far each split session's appended events have been copied, by the other transcript's epoch.
// A transcript keeps its entries when it moves, so a long one is copied only once.
type copyPositions struct {
	mu sync.Mutex // guards at
	at map[transcript.Key]map[uint64]protocol.Cursor
}

func (p *copyPositions) get(key transcript.Key, epoch uint64) protocol.Cursor {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.at[key][epoch]
}

// advance never goes back within an epoch, because a merge may copy beside mend.
func (p *copyPositions) advance(key transcript.Key, epoch uint64, to protocol.Cursor) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at == nil {
		p.at = make(map[transcript.Key]map[uint64]protocol.Cursor)
	}
	if p.at[key] == nil {
		p.at[key] = make(map[uint64]protocol.Cursor)
	}
	if old := p.at[key][epoch]; old.Epoch != to.Epoch || old.Seq < to.Seq {
		p.at[key][epoch] = to
	}
}

func (p *copyPositions) forget(key transcript.Key) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.at, key)
}

// keepDirectory reads the other places' lists, and copies between the transcripts of split sessions, until ctx ends.
func (s *Service) keepDirectory(ctx context.Context) {
	lists := &lister{Service: s, due: make(map[string]time.Time), readBefore: make(map[string]bool)}
	splits := make(map[transcript.Key]split)
	s.loadLost(ctx)
	if !s.shared() && s.awaitSettled(ctx) == nil {
		lists.listOwn(ctx)
	}
	for range ctxtime.Rounds(ctx, tick) {
		doubled := lists.refresh(ctx)
		s.directory.giveUp(s.absences())
		s.saveLost(ctx)
		for key := range s.reportedSplits.Range {
			s.reportedSplits.Delete(key)
			doubled = append(doubled, key.(transcript.Key))
		}
		for _, key := range doubled {
			if splits[key] == nil {
				splits[key] = split{}
			}
		}
		for keys := range slices.Chunk(slices.Collect(maps.Keys(splits)), maxKeys) {
			s.mend(ctx, keys, splits)
		}
	}
}

// mend finds the other transcripts of some split sessions, and copies to them.
func (s *Service) mend(ctx context.Context, keys []transcript.Key, splits map[transcript.Key]split) {
	if s.unsettled() != nil {
		return
	}
	found := s.searchEverywhere(keys)
	for _, key := range keys {
		own, err := s.Catalog.Stat(ctx, key)
		if err != nil {
			break
		}
		others := slices.Concat(
			found.members.opening(key, func(id string) route { return route{member: id} }),
			found.regions.opening(key, func(region string) route { return route{region: region} }))
		others = slices.DeleteFunc(others, func(c located) bool { return s.isOwn(c, own.Epoch) })
		if own.Session == "" || (len(others) == 0 && !found.mayReappear(key, s.NodeID)) {
			delete(splits, key)
			s.copied.forget(key)
			continue
		}
		branch, hasBranch := found.branchAt(s.NodeID, key)
		for _, c := range others {
			other := counterpart{c.route, c.Epoch, c.Moves}
			forked := hasBranch && !s.shared() && c.Epoch == own.Epoch && c.Branch() != branch
			switch {
			case forked && c.Branch() > branch:
				s.retireInto(ctx, own, branch, c)
			case forked: // if this fails, the next round repeats it
				_, _ = s.applyAt(ctx, c.route, websocket.Change{Session: own.Session, Split: true})
			case splits[key][other] != own.At(own.Newest):
				splits[key][other] = s.mendWith(ctx, s.Catalog, own, c, false)
			}
		}
	}
}

// mendWith copies the events that servers and jobs have appended to another transcript, and returns how far it has
// come. Their IDs keep them from being recorded twice. A member's earlier transcript gets them only while a client has
// it open, unless it replaces this one.
//
// If the two transcripts are those of different hosts of a site, they are different users'. The host of this one then
// moves to a transcript of its own.
//
// from has own. It is the node's Catalog, or that of a ward's copies.
func (s *Service) mendWith(
	ctx context.Context, from transcript.Catalog, own transcript.Summary, other located, replaces bool,
) protocol.Cursor {
	superseded := replaces || other.region != "" || other.Epoch >= own.Epoch
	here, errHere := from.ReadKey(ctx, own.Key, protocol.Cursor{}, 1)
	there, errThere := s.applyAt(ctx, other.route, websocket.Change{Session: own.Session, Split: true})
	host := strings.TrimPrefix(websocket.HostOf(here.Connections), websocket.RetiredPrefix)
	switch sameUser := host == "" || there.Host == "" || there.Host == host; {
	case errHere != nil || errThere != nil:
		return protocol.Cursor{}
	case sameUser && (superseded || other.InUse):
		apply := func(c websocket.Change) (websocket.Applied, error) {
			c.Host = host
			return s.applyAt(ctx, other.route, c)
		}
		for _, id := range here.Live { // after an error, the job becomes live there with its next attempt
			_, _ = apply(websocket.Change{Session: own.Session, Live: id})
		}
		return s.copyAppended(ctx, from, own, other.Epoch, apply)
	case !superseded:
		return own.At(own.Newest)
	}
	separate := sitesession.AddressOf(own.Session)
	separate.Host = host
	copied := s.copyAppended(ctx, from, own, other.Epoch, func(c websocket.Change) (websocket.Applied, error) {
		c.Session = separate.ID()
		return s.Apply(ctx, c)
	})
	if copied.Seq < own.Newest {
		return copied
	}
	// If this fails, the host's next use of the session repeats it.
	_, _ = s.applyAt(ctx, other.route, websocket.Change{Session: own.Session, OtherHost: host})
	if from != s.Catalog { // no socket opens a copy
		return copied
	}
	if done, err := s.ApplyHere(ctx, websocket.Change{Session: own.Session, Host: host, Retires: true}); err != nil || done.Overload != nil {
		return protocol.Cursor{}
	}
	return copied
}

// copyAppended applies the appended events that have not been copied for another epoch, and returns how far it has come.
func (s *Service) copyAppended(
	ctx context.Context, from transcript.Catalog, t transcript.Summary, epoch uint64,
	apply func(websocket.Change) (websocket.Applied, error),
) (at protocol.Cursor) {
	at = s.copied.get(t.Key, epoch)
	if at.Epoch != t.Epoch || at.Seq < t.Oldest {
		at = t.At(t.Oldest - 1)
	}
	defer func() { s.copied.advance(t.Key, epoch, at) }()
	for at.Seq < t.Newest {
		page, err := from.ReadKey(ctx, t.Key, at, splitPage)
		if err != nil || len(page.Entries) == 0 {
			break
		}
		for i := range page.Entries {
			if e := &page.Entries[i]; e.Appended() {
				c := websocket.Change{Session: t.Session, MessageID: e.MessageID, Payload: e.Payload}
				c.KeepUntil = t.Expires.UnixMilli()
				if done, err := apply(c); err != nil || done.StreamID.IsZero() {
					return at
				}
			}
			at = page.Entries[i].Cursor
		}
	}
	return at
}
