package sessions

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// splitPage is how many entries are read at once.
const splitPage = 100

// split is a session that has a transcript here, and may have another elsewhere. It holds how far the appended events
// have been copied to each other transcript.
type split map[counterpart]protocol.Cursor

type counterpart struct {
	route
	epoch uint64
}

// keepDirectory reads the other places' lists, and copies between the transcripts of split sessions, until ctx ends.
func (s *Service) keepDirectory(ctx context.Context) {
	lists := &lister{Service: s, due: make(map[string]time.Time)}
	splits := make(map[transcript.Key]split)
	if !s.shared() {
		lists.listOwn(ctx)
	}
	for range ctxtime.Rounds(ctx, tick) {
		for _, key := range lists.refresh(ctx) {
			if splits[key] == nil {
				splits[key] = split{}
			}
		}
		for keys := range slices.Chunk(slices.Collect(maps.Keys(splits)), maxKeys) {
			s.mend(ctx, keys, splits)
		}
	}
}

// mend copies the events that servers and jobs have appended here to a session's other transcripts: to those of other
// regions, and to a member's that clients will get or have open. Their IDs keep them from being recorded twice.
func (s *Service) mend(ctx context.Context, keys []transcript.Key, splits map[transcript.Key]split) {
	members, regions := s.searchMembers(keys...), s.regions.search(keys...)
	absent := len(members.where(answer.mayHideTranscripts))+len(regions.where(answer.mayHideTranscripts)) > 0
	for _, key := range keys {
		own, err := s.Catalog.Stat(ctx, key)
		if err != nil {
			break
		}
		others := slices.Concat(
			members.opening(key, func(id string) route { return route{member: id} }),
			regions.opening(key, func(region string) route { return route{region: region} }))
		others = slices.DeleteFunc(others, func(c located) bool { return c.member == s.NodeID })
		if own.Session == "" || len(others) == 0 && !absent {
			delete(splits, key)
			continue
		}
		for _, c := range others {
			if other := (counterpart{c.route, c.Epoch}); c.region != "" || c.Epoch >= own.Epoch || c.InUse {
				splits[key][other] = s.copyAppended(ctx, own, splits[key][other], c.route)
			}
		}
	}
}

// copyAppended copies the appended events that follow a position, and returns how far it has come.
func (s *Service) copyAppended(ctx context.Context, t transcript.Summary, at protocol.Cursor, to route) protocol.Cursor {
	if at.Epoch != t.Epoch {
		at = t.At(0)
	}
	for at.Seq < t.Newest {
		page, err := s.Catalog.ReadKey(ctx, t.Key, at, splitPage)
		if err != nil || len(page.Entries) == 0 {
			break
		}
		for i := range page.Entries {
			if e := &page.Entries[i]; e.Appended() {
				c := websocket.Change{Session: t.Session, MessageID: e.MessageID, Payload: e.Payload}
				c.KeepUntil = t.Expires.UnixMilli()
				if done, err := s.applyAt(ctx, to, c); err != nil || done.Overload != nil {
					return at
				}
			}
			at = page.Entries[i].Cursor
		}
	}
	return at
}
