package sockets

import (
	"cmp"
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/valkeylog"
)

const (
	// visitorStoreDivisor limits a visitor to a quarter of the half of the store that transcripts may take.
	visitorStoreDivisor = 8
	// unlimitedStoreBytes stands for the size of a store without a limit.
	unlimitedStoreBytes = 8 << 30
)

// Store is the transcript store of a node. Either Disk or Valkey is set.
type Store struct {
	Disk   *pebblelog.Store
	Valkey *valkeylog.Store
	Gate   *admit.Gate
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

// CheckDisk returns an error while the node is over its disk limit or transcripts take more than half of that limit.
// The other half is left for jobs.
func (s *Store) CheckDisk() *fault.Error {
	used, _ := s.Disk.Usage()
	if share := s.Gate.View().DBMaxBytes / 2; share > 0 && used > share {
		return &fault.Error{
			Kind: fault.Overloaded, Detail: "WebSocket transcripts take more than half of AQUIFER_DB_MAX_BYTES",
			Limit: &fault.Limit{Reason: "db_size", Limit: share, Current: used},
		}
	}
	return s.Gate.CheckDisk()
}

// Room reports whether the node can record new sessions, and whether it also has room for the transcripts of others.
// A tenth of the transcripts' share is kept for the node's live sessions.
func (s *Store) Room() (records, room bool) {
	used, _ := s.Disk.Usage()
	share := s.Gate.View().DBMaxBytes / 2
	records = s.CheckDisk() == nil
	return records, records && (share == 0 || used < share-share/10)
}

// LastExpiry returns when the last transcript on a disk expires, in Unix ms. It returns 0 if there is none. If it cannot
// read them all, it assumes one that stays for the TTL, or for longest if that is more.
func (s *Store) LastExpiry(ctx context.Context, longest time.Duration) (last int64) {
	const pageSize = 256
	for cursor := ""; ; {
		page, next, err := s.Disk.List(ctx, cursor, pageSize)
		if err != nil {
			return max(last, time.Now().Add(max(s.Disk.TTL(), longest)).UnixMilli())
		}
		for i := range page {
			last = max(last, page[i].Expires.UnixMilli())
		}
		if cursor = next; cursor == "" {
			return last
		}
	}
}

// VisitorQuota returns the bytes that one visitor's transcripts may take at this node. Each member counts a visitor's bytes for itself.
func (s *Store) VisitorQuota(ctx context.Context, members int) int64 {
	if s.Valkey == nil {
		return cmp.Or(s.Gate.View().DBMaxBytes, unlimitedStoreBytes) / visitorStoreDivisor
	}
	size, _ := s.Valkey.MaxMemory(ctx) // after an error, the next check applies the limit
	return cmp.Or(size, unlimitedStoreBytes) / int64(members) / visitorStoreDivisor
}
