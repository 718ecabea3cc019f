package sockets

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/valkeylog"
)

// Store is the transcript store of a node. Either Disk or Valkey is set, and Migration only with Valkey.
type Store struct {
	Disk      *pebblelog.Store
	Valkey    *valkeylog.Store
	Migration *Migration
	Gate      *admit.Gate
	NodeID    string
	// MaxBytes is AQUIFER_DB_MAX_BYTES if that is a positive number. Space returns the free and total bytes of the volume.
	MaxBytes int64
	Space    func() (free, volume int64, err error)

	forMinimum atomic.Int64 // of the last DiskRoom
	limits     recentLimits
	counted    atomic.Int64
}

// Admit rejects a socket while the node is over its memory limit, or over its disk limit if transcripts are on disk.
func (s *Store) Admit() *websocket.OverloadError {
	e := s.Gate.CheckMemory()
	if e == nil && s.Disk != nil {
		e = s.CheckDisk()
	}
	if e == nil {
		return nil
	}
	return &websocket.OverloadError{
		Reason: e.Limit.Reason, Detail: e.Detail, Limit: e.Limit.Limit, Current: e.Limit.Current, RetryAfter: s.Gate.RetryAfter(),
	}
}

// share returns the size at which the disk records no more entries, or 0. Trimming normally stays below it.
func (s *Store) share() int64 {
	if limit := s.Gate.View().DBMaxBytes; limit > 0 {
		return max(limit/2, s.forMinimum.Load())
	}
	return 0
}

// CheckDisk returns an error while the node is over its disk limit or transcripts take more than half of that limit.
func (s *Store) CheckDisk() *fault.Error {
	if e := s.Gate.CheckDisk(); e != nil {
		return e
	}
	if share, used := s.share(), s.Disk.LiveBytes(); share > 0 && used > share {
		return &fault.Error{
			Kind: fault.Overloaded, Detail: "WebSocket transcripts take more than half of AQUIFER_DB_MAX_BYTES",
			Limit: &fault.Limit{Reason: "db_size", Limit: share, Current: used},
		}
	}
	return nil
}

// Room reports whether the node can record new sessions, and whether it also has room for the transcripts of others.
// A tenth of the transcripts' share is kept for the node's live sessions.
func (s *Store) Room() (records, room bool) {
	share := s.share()
	records = s.CheckDisk() == nil
	return records, records && (share == 0 || s.Disk.LiveBytes() < share-share/10)
}

// Diagnose adds a fault while the store of transcripts rejects messages. A store of jobs that is full has its own.
func (s *Store) Diagnose(f *fleetwire.Findings) {
	switch {
	case s.Disk == nil:
		if time.Since(s.Valkey.LastFull()) < time.Minute {
			f.Faultf("Valkey has had no memory for WebSocket messages in the last minute. Raise its maxmemory.")
		}
	case s.Disk.Unwritable():
		f.Faultf("WebSocket messages are rejected, because %s cannot write its transcripts. See its log.", s.NodeID)
	case s.CheckDisk() != nil && s.Gate.CheckDisk() == nil:
		f.Faultf("WebSocket messages are rejected, because the transcripts at %s take over half of the store's limit. "+
			"Free some disk space, or raise AQUIFER_DB_MAX_BYTES.", s.NodeID)
	}
}

// LastExpiry returns when the last transcript on a disk expires, in Unix ms. It returns 0 if there is none. If it cannot
// read them all, it assumes one that stays for longest.
func LastExpiry(ctx context.Context, disk transcript.Catalog, longest time.Duration) (last int64) {
	const pageSize = 256
	for cursor := ""; ; {
		page, next, err := disk.List(ctx, cursor, pageSize)
		if err != nil {
			return max(last, time.Now().Add(longest).UnixMilli())
		}
		for i := range page {
			last = max(last, page[i].Expires.UnixMilli())
		}
		if cursor = next; cursor == "" {
			return last
		}
	}
}
