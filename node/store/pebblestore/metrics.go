package pebblestore

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/store/internal/storemetrics"
)

func (s *Store) registerMetrics(r prometheus.Registerer) (unregister func(), _ error) {
	common := storemetrics.Source{
		Usage: s.Usage, Full: s.Full, Batches: &s.committer.batches, Changes: &s.committer.changes,
		Corrupt: &s.corrupt.count, LastSync: &s.wal.lastSync,
	}
	return storemetrics.Register(r, common,
		storemetrics.Flag("aquifer_store_write_stalled", "1 while writes are stalled until flushes or compactions catch up.",
			func() bool { return s.volume.stalls.since.Load() != 0 }),
		storemetrics.Counter("aquifer_store_write_stalls_total", "Write stalls caused by slow flushes or compactions.", &s.volume.stalls.count),
		storemetrics.Counter("aquifer_store_slow_writes_total", "Disk writes and syncs that took longer than a second.", &s.volume.slowOps),
	)
}
