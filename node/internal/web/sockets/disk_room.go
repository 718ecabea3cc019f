package sockets

import (
	"cmp"
	"math"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	// maxFloor bounds the room that transcripts keep on a large volume that something else fills.
	maxFloor = 256 * admit.MB
	// Below minLimit, not even an empty store takes a job. Such a limit is a mistake, so it deletes no chat.
	minLimit = admit.MB
	// A limit that has fallen applies after one or two limitDelay, because the cause is often a temporary file.
	limitDelay = 30 * time.Minute
	// A limit is remembered once it has held for steadyTime. Just after a compaction it is too high, because the stores
	// still report the files that the volume already counts as free. Transcripts would then be rejected, and not trimmed.
	steadyTime = 3 * time.Second
	// settleTime is how long the Gate takes to count a database that has just opened, and its SpareBytes.
	settleTime = 3 * admit.SampleAge
	// unlimited is more than any disk has.
	unlimited = math.MaxInt64 / 2
)

// DiskRoom returns the room of the transcripts on the disk. They take up to half of the store's limit, and keep the
// store's last fifth free for new jobs. Entries within their minimum keep an eighth, so that one user's backlog cannot
// delete all chats. A floor outlasts a volume that another program keeps full.
func (s *Store) DiskRoom() transcript.Room {
	view := s.Gate.View()
	used, _ := s.Disk.Usage()
	free, volume, _ := s.Space() // an unknown volume gives no floor
	others := view.DBBytes - min(used, s.forMinimum.Load())
	limit := view.DBMaxBytes
	if limit == 0 && volume > 0 {
		limit = free + others + used
	}
	var earlier int64
	if used > limit/4*3 && limit != s.MaxBytes { // they never take so much, so the volume has been filled since
		earlier = 3 * used
	}
	limit, settled := s.limits.highest(limit, earlier)
	if limit < minLimit {
		return transcript.Room{Bytes: unlimited}
	}
	floor := min(volume/16, maxFloor, cmp.Or(s.MaxBytes, unlimited)/8)
	room := transcript.Room{Bytes: max(min(limit/2, limit/5*4-others), floor), ForMinimum: max(limit/8, floor)}
	s.forMinimum.Store(room.ForMinimum)
	if !settled {
		return transcript.Room{Bytes: unlimited}
	}
	return room
}

// SpareBytes returns the disk space that transcripts take only while jobs leave it. It does not use the Gate.
func (s *Store) SpareBytes() int64 {
	used, _ := s.Disk.Usage()
	if kept := s.forMinimum.Load(); kept > 0 {
		return max(used-kept, 0)
	}
	return 0
}

// recentLimits remembers the store's highest limit in two periods of limitDelay.
type recentLimits struct {
	mu                sync.Mutex // guards the fields below
	current, previous int64
	first, since      time.Time // the first call, and the start of the current period
	lowest            int64     // of the limits since lowestSince
	lowestSince       time.Time
}

// highest takes the present limit, and an estimate of the one before the node's start. settled is false for settleTime.
func (r *recentLimits) highest(limit, beforeStart int64) (_ int64, settled bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	switch {
	case r.first.IsZero():
		r.first, r.since, r.current = now, now, beforeStart
		r.lowest, r.lowestSince = limit, now
	case now.Sub(r.since) >= limitDelay:
		r.since, r.previous, r.current = now, r.current, 0
	}
	r.lowest = min(r.lowest, limit)
	if now.Sub(r.lowestSince) >= steadyTime {
		r.current = max(r.current, r.lowest)
		r.lowest, r.lowestSince = limit, now
	}
	return max(limit, r.current, r.previous), now.Sub(r.first) >= settleTime
}
