// Package storemetrics defines the metrics that every built-in store has.
package storemetrics

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// Source is where the metrics read their values.
type Source struct {
	Usage                     func() store.Usage
	Full                      func() bool
	Batches, Changes, Corrupt *atomic.Int64
	LastSync                  *atomic.Int64 // ns
}

// Register registers the metrics of an open store and its own collectors. It registers nothing if r is nil or it returns an error.
func Register(r prometheus.Registerer, s Source, own ...prometheus.Collector) (unregister func(), _ error) {
	if r == nil {
		return func() {}, nil
	}
	all := append(own,
		Counter("aquifer_store_batches_total", "Write batches committed to the store.", s.Batches),
		Counter("aquifer_store_changes_total", "Changes committed to the store. A write batch holds one or more.", s.Changes),
		Counter("aquifer_store_corrupt_records_total", "Corrupt records found. They are logged and skipped, but not deleted.", s.Corrupt),
		gauge("aquifer_wal_sync_lag_seconds", "Age of the oldest acknowledged write that is not yet synced to disk.",
			func() float64 { return s.Usage().SyncLag.Seconds() }),
		gauge("aquifer_wal_last_sync_seconds", "Duration of the last successful sync of the write-ahead log.",
			func() float64 { return time.Duration(s.LastSync.Load()).Seconds() }),
		gauge("aquifer_store_bytes", "Size of the store on disk.", func() float64 { return float64(s.Usage().Bytes) }),
		Flag("aquifer_store_disk_full", "1 while the disk is full and new jobs are rejected.", s.Full),
	)
	unregister = func() {
		for _, c := range all {
			r.Unregister(c)
		}
	}
	for i, c := range all {
		if err := r.Register(c); err != nil {
			all = all[:i]
			unregister()
			return nil, fmt.Errorf("metrics: %w", err)
		}
	}
	return unregister, nil
}

// Counter returns a counter that reads n.
func Counter(name, help string, n *atomic.Int64) prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 { return float64(n.Load()) })
}

// Flag returns a gauge that is 1 while set reports true, and 0 otherwise.
func Flag(name, help string, set func() bool) prometheus.Collector {
	return gauge(name, help, func() float64 {
		if set() {
			return 1
		}
		return 0
	})
}

func gauge(name, help string, read func() float64) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, read)
}
