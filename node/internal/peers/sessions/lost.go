package sessions

import (
	"context"
	"maps"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// A member's sessions count as lost once it responds with another disk, or has been given up. A lost session starts
// again with a marker, unless a node announces or lists it first, as after a takeover. Nothing else remembers such a
// session, so each node stores the set.

// lostKey is the pair that holds directory.lost.
const lostKey = "lost-sessions"

// observeDisk notes which disk a member has. Its identity is 0 if that is unknown.
func (d *directory) observeDisk(member string, disk uint64) {
	if disk == 0 {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	h := d.of(member)
	if h.disk != 0 && h.disk != disk {
		d.lose(h)
	}
	h.disk = disk
}

// absences returns since when each former or silent member has been absent.
func (s *Service) absences() map[string]time.Time {
	all := make(map[string]time.Time)
	maps.Copy(all, s.Members.Departures())
	for _, id := range s.Members.PeerIDs() {
		if since, _ := s.members.silentSince(id); !since.IsZero() {
			all[id] = since
		}
	}
	return all
}

// giveUp takes the result of absences.
func (d *directory) giveUp(absences map[string]time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for member, since := range absences {
		if h := d.places[member]; h != nil && time.Since(since) >= transcriptmove.AbsenceLimit {
			d.lose(h)
		}
	}
}

func (d *directory) lose(h *holdings) {
	if d.lost == nil {
		d.lost = make(map[uint64]int64)
	}
	for short := range h.sessions {
		d.lost[short] = time.Now().Unix()
		d.lostChanged = true
	}
	clear(h.sessions)
}

// found takes a session that some place has. The caller holds d.mu.
func (d *directory) found(short uint64) {
	if _, isLost := d.lost[short]; isLost {
		delete(d.lost, short)
		d.lostChanged = true
	}
}

func (s *Service) loadLost(ctx context.Context) {
	if s.Records == nil {
		return
	}
	stored := make(map[uint64]int64)
	pairs, err := s.Records.ReadPairs(ctx, []byte(lostKey), []byte(lostKey+"\x00"), 1)
	if err == nil && len(pairs) > 0 {
		var mode cbor.DecMode
		mode, _ = cbor.DecOptions{MaxMapPairs: 1 << 30}.DecMode() // the options are valid
		err = mode.Unmarshal(pairs[0].Value, &stored)
	}
	if err != nil && ctx.Err() == nil {
		s.Logger.WarnContext(ctx, "cannot read the list of lost sessions", "error", err)
	}
	maps.DeleteFunc(stored, func(_ uint64, at int64) bool { return time.Since(time.Unix(at, 0)) > formerTime })
	d := &s.directory
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.Copy(stored, d.lost)
	d.lost = stored
}

// saveLost stores the set if it has changed. After an error, the next call tries again.
func (s *Service) saveLost(ctx context.Context) {
	d, pair := &s.directory, store.Pair{Key: []byte(lostKey)}
	d.mu.Lock()
	changed := d.lostChanged && s.Records != nil
	if changed && len(d.lost) > 0 {
		pair.Value, _ = cbor.Marshal(d.lost) // a map of numbers
	}
	d.lostChanged = false
	d.mu.Unlock()
	if changed && s.Records.WritePairs(ctx, []store.Pair{pair}) != nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.lostChanged = true
	}
}
