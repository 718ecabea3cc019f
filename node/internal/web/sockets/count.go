package sockets

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// A count reads every transcript's head, so the pause after it is countPauseFactor times its duration.
	minCountPause, maxCountPause = 5 * time.Second, 10 * time.Minute
	countPauseFactor             = 200
)

// Count keeps Counted up to date until ctx ends. It needs s.Disk.
func (s *Store) Count(ctx context.Context) error {
	for {
		began := time.Now()
		if n, err := s.countDisk(ctx); err == nil { // the store logs its own failures
			s.counted.Store(int64(n))
		}
		if !ctxtime.Sleep(ctx, min(max(minCountPause, countPauseFactor*time.Since(began)), maxCountPause)) {
			return nil
		}
	}
}

// Counted returns the number of transcripts on the disk, as of the last count.
func (s *Store) Counted() int { return int(s.counted.Load()) }

func (s *Store) countDisk(ctx context.Context) (n int, _ error) {
	const pageSize = 256
	for cursor := ""; ; {
		page, next, err := s.Disk.List(ctx, cursor, pageSize)
		if err != nil {
			return 0, err
		}
		n += len(page)
		if next == "" {
			return n, nil
		}
		cursor = next
	}
}
