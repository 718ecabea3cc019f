package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
)

// errPolicyHidden is the Renewal.mayEvict of a server that does not show whether it evicts keys.
var errPolicyHidden = errors.New("valkey does not show its maxmemory-policy: allow this user the command INFO (+info)")

// memoryWatch holds the latest reading of Valkey's memory.
type memoryWatch struct {
	last atomic.Pointer[serverMemory]
	// at is the time of that reading, and writes holds the writers' counters of that time. The lease's semaphore guards both.
	at     time.Time
	writes [2]int64
}

// serverMemory is what INFO shows of Valkey's memory. It is zero if Valkey does not show it.
type serverMemory struct {
	policy      string // maxmemory-policy
	used, limit int64  // bytes
	maxMemory   int64  // 0 if it has none, and limit is that of its machine
}

// checkMemory returns an error unless Valkey keeps all keys when it is full. The volatile policies would evict finished
// jobs, with their idempotency keys, and the taken lists. A healthy node that writes no copies seldom reads the memory
// again, unless its lease is fresh. The caller must hold the lease's semaphore.
func (r *Valkey) checkMemory(ctx context.Context, fresh bool) error {
	const idleRenewals = 10
	m, writes := &r.memory, r.confirmedCounters()
	if fresh || r.state() != healthy || writes != m.writes || time.Since(m.at) >= idleRenewals*r.interval() {
		m.at, m.writes = time.Now(), writes
		r.readMemory(ctx)
	}
	switch policy := m.last.Load().policy; policy {
	case "noeviction":
		return nil
	case "":
		return errPolicyHidden
	default:
		return fmt.Errorf("valkey may evict copies: its maxmemory-policy must be noeviction, got %s", policy)
	}
}

// readMemory reads what the server that has the copies shows of its memory. If the call fails, the last reading stays.
func (r *Valkey) readMemory(ctx context.Context) {
	info, err := link.Do(ctx, r.link, func(ctx context.Context, c valkey.Client) (string, error) {
		return c.Do(ctx, c.B().Info().Section("memory").Build().SetSlot(r.keys[0])).ToString()
	})
	if err != nil && !link.Refuses(err) {
		return
	}
	field := func(name string) string {
		_, rest, _ := strings.Cut(info, "\n"+name+":")
		value, _, _ := strings.Cut(rest, "\n")
		return strings.TrimSpace(value)
	}
	bytes := func(name string) int64 {
		n, _ := strconv.ParseInt(field(name), 10, 64) // 0 for a field that is missing
		return n
	}
	limit := cmp.Or(bytes("maxmemory"), bytes("total_system_memory"))
	r.memory.last.Store(&serverMemory{
		policy: field("maxmemory_policy"), used: bytes("used_memory"), limit: limit, maxMemory: bytes("maxmemory"),
	})
}

// Memory returns the bytes that Valkey used at the last reading, and its maxmemory or else its machine's memory. Both are
// 0 if Valkey does not show them.
func (r *Valkey) Memory() (used, limit int64) {
	m := r.memory.last.Load()
	if !r.state().reachable() { // an old reading must not stop batches for as long as Valkey is down
		return 0, m.limit
	}
	return m.used, m.limit
}

func (r *Valkey) registerMemoryMetrics() {
	r.trimmed = promauto.With(r.cfg.Registerer).NewCounter(prometheus.CounterOpts{
		Name: "aquifer_replication_history_trimmed_total",
		Help: "Old failed jobs and idempotency keys that the node has deleted from Valkey, because its memory was short.",
	})
	promauto.With(r.cfg.Registerer).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "aquifer_replication_valkey_memory_ratio",
		Help: "Memory that Valkey uses, as a fraction of its maxmemory, or else of its machine's memory. 0 if Valkey does not show them.",
	}, func() float64 {
		if used, limit := r.Memory(); limit > 0 {
			return float64(used) / float64(limit)
		}
		return 0
	})
}
