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
	limit, settled := s.limits.highest(limit, s.limitBeforeStart(limit, volume))
	if limit < minLimit {
		return transcript.Room{Bytes: unlimited}
	}
	floor := min(transcript.Floor(volume), cmp.Or(s.MaxBytes, unlimited)/8)
	room := transcript.Room{Bytes: max(min(limit/2, limit/5*4-others), floor), ForMinimum: max(limit/8, floor)}
	s.forMinimum.Store(room.ForMinimum)
	if !settled {
		return transcript.Room{Bytes: unlimited}
	}
	return room
}

// RoomForCopies returns the disk space for the copies of other nodes' transcripts. They take up to a third of the
// store's limit, and only what the node's own data leaves of its first four fifths.
func (s *Store) RoomForCopies() int64 {
	view := s.Gate.View()
	limit := view.DBMaxBytes
	if limit == 0 {
		_, volume, _ := s.Space() // an unknown volume gives no limit
		limit = cmp.Or(volume, unlimited)
	}
	return min(limit/3, limit/5*4-view.DBBytes-s.SpareBytes())
}

// limitBeforeStart estimates the store's limit before another program filled the volume, or returns 0 if none has.
// Transcripts grow to half of the limit, so a share of three quarters suggests that the limit has lost a third. A burst
// of appends can overshoot as far on a small volume, so other files must also take a third of the volume. The estimate
// is high enough that nothing is trimmed.
func (s *Store) limitBeforeStart(limit, volume int64) int64 {
	live, onEmptyVolume := s.Disk.LiveBytes(), volume/5*4
	if live > limit/4*3 && limit < onEmptyVolume/3*2 && limit != s.MaxBytes {
		return 3 * live
	}
	return 0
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
	first             time.Time // the first call
	since             time.Time // the start of the current period; zero for settleTime
	lowest            int64     // of the limits since lowestSince
	lowestSince       time.Time
}

// highest takes the present limit, and an estimate of the one before the node's start. settled is false for settleTime,
// in which neither counts.
func (r *recentLimits) highest(limit, beforeStart int64) (_ int64, settled bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if r.first.IsZero() {
		r.first = now
	}
	switch {
	case now.Sub(r.first) < settleTime:
		return limit, false
	case r.since.IsZero():
		r.since, r.current = now, beforeStart
		r.lowest, r.lowestSince = limit, now
	case now.Sub(r.since) >= limitDelay:
		r.since, r.previous, r.current = now, r.current, 0
	}
	r.lowest = min(r.lowest, limit)
	if now.Sub(r.lowestSince) >= steadyTime {
		r.current = max(r.current, r.lowest)
		r.lowest, r.lowestSince = limit, now
	}
	return max(limit, r.current, r.previous), true
}
