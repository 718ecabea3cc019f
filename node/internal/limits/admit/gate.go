package admit

import (
	"math"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// Config configures a Gate.
type Config struct {
	Limits  Limits
	Sampler *Sampler
	// RetryAfter is the delay that the first rejection asks the client to wait. It doubles with each consecutive rejection, up
	// to RetryAfterMax. 0 means DefaultRetryAfter.
	RetryAfter   time.Duration
	MaxBodyBytes int64 // only reported in View, not enforced here
	// MakeRoom is called before a job is rejected for disk space, and reports whether it may have freed some. It may be nil.
	MakeRoom func() bool
	// Collect frees unused memory; nil means debug.FreeOSMemory.
	Collect    func()
	Registerer prometheus.Registerer // nil: no metrics
}

// DefaultRetryAfter and RetryAfterMax are the default and the cap of a rejection's Retry-After. A larger Config.RetryAfter
// overrides the cap.
const (
	DefaultRetryAfter = 5 * time.Second
	RetryAfterMax     = time.Minute
)

// Gate admits or rejects new jobs. It is safe for concurrent use without a lock: its counters are independent atomics, and each
// of several concurrent rejections takes its own step of the back-off.
type Gate struct {
	config     Config
	reserved   atomic.Int64              // bytes of request bodies that are being read
	charged    atomic.Int64              // the part of reserved that Charge has added
	rejections [2]*prometheus.CounterVec // one count under two metric names
	streak     atomic.Int64              // rejections since the last admission
	stalled    atomic.Bool
}

// New returns a gate.
func New(c Config) *Gate {
	if c.RetryAfter <= 0 {
		c.RetryAfter = DefaultRetryAfter
	}
	if c.Collect == nil {
		c.Collect = debug.FreeOSMemory
	}
	g := &Gate{config: c}
	for i, opts := range [...]prometheus.CounterOpts{
		{Name: "aquifer_admission_refusals_total", Help: "New jobs rejected, by the limit that was exceeded."},
		{Name: "aquifer_admission_rejected_total", Help: "The same count as aquifer_admission_refusals_total."},
	} {
		g.rejections[i] = promauto.With(c.Registerer).NewCounterVec(opts, []string{"reason"})
		for _, reason := range []string{Memory, DBSize, diskFull, diskStalled, SyncLag, fault.QueueFairShare, fault.UpstreamQueue, fault.WebhookBacklog} {
			g.rejections[i].WithLabelValues(reason)
		}
	}
	promauto.With(c.Registerer).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "aquifer_admission_disk_full", Help: "1 while the store's volume has too little free space for new jobs.",
	}, func() float64 {
		if g.DiskIsFull() {
			return 1
		}
		return 0
	})
	return g
}

func (g *Gate) count(rejected *fault.Error) {
	for _, counters := range g.rejections {
		counters.WithLabelValues(rejected.Limit.Reason).Inc()
	}
}

// Admit returns nil if the node can accept a job whose record is about the given size. Otherwise it returns the fault of
// Decide with a Retry-After.
func (g *Gate) Admit(bytes int64) error { return g.admit(g.config.Limits, bytes) }

// hungDiskLag is the sync lag at which a disk is no longer merely busy.
const hungDiskLag = time.Minute

// Exemptions are the limits that do not apply to a job.
type Exemptions struct {
	// BusyDisk is set for a call that ends with its client, which a power cut would end anyway. A backend on the same
	// disk causes seconds of lag with one large upload.
	BusyDisk bool
	// DBLimit is set for a job that has a share of the store's last tenth. The volume's reserve still applies.
	DBLimit bool
}

// AdmitJob is Admit with exemptions.
func (g *Gate) AdmitJob(bytes int64, exempt Exemptions) error {
	limits := g.config.Limits
	if exempt.BusyDisk && limits.SyncLag > 0 {
		limits.SyncLag = max(limits.SyncLag, hungDiskLag)
	}
	if exempt.DBLimit {
		limits.DB = math.MaxInt64
	}
	return g.admit(limits, bytes)
}

// DBUse returns the size of the store that counts against its limit, and that limit or 0.
func (g *Gate) DBUse() (used, limit int64) {
	r := g.read()
	return r.DB - r.History + r.Admitted, g.config.Limits.dbLimit(r)
}

// AdmitWeb is Admit for a web request, which needs memory but no disk.
func (g *Gate) AdmitWeb() error { return g.Refuse(g.CheckMemory()) }

func (g *Gate) admit(limits Limits, bytes int64) error {
	rejected := g.decide(limits)
	if rejected != nil && g.madeRoom(rejected.Limit.Reason) {
		rejected = g.decide(limits)
	}
	if rejected == nil {
		g.config.Sampler.Add(bytes)
		if g.streak.Load() != 0 {
			g.streak.Store(0)
		}
		return nil
	}
	return g.reject(rejected)
}

func (g *Gate) madeRoom(reason string) bool {
	return (reason == DBSize || reason == diskFull) && g.config.MakeRoom != nil && g.config.MakeRoom()
}

// decide is Decide for work that needs the disk. A stall comes first, because it also stops the readings.
func (g *Gate) decide(limits Limits) *fault.Error {
	if g.Stalled() {
		return &fault.Error{Kind: fault.Unavailable, Detail: "the disk has stalled", Limit: &fault.Limit{Reason: diskStalled}}
	}
	return Decide(limits, g.read())
}

// SetStalled records whether the disk has stalled, and reports whether that is a change.
func (g *Gate) SetStalled(stalled bool) bool { return g.stalled.Swap(stalled) != stalled }

// Stalled reports whether Admit rejects every job because the disk has stalled.
func (g *Gate) Stalled() bool { return g.stalled.Load() }

// Forgo returns bytes that Admit counted for a job that was then not stored.
func (g *Gate) Forgo(bytes int64) { g.config.Sampler.Add(-bytes) }

// reject counts a node-wide rejection and sets its Retry-After.
func (g *Gate) reject(rejected *fault.Error) error {
	g.count(rejected)
	rejected.RetryAfter = g.backoff(g.streak.Add(1))
	return rejected
}

func (g *Gate) read() Readings {
	r := g.config.Sampler.Read(time.Now())
	r.Reserved = g.reserved.Load()
	return r
}

// backoff returns the Retry-After of the n-th consecutive rejection.
func (g *Gate) backoff(n int64) time.Duration {
	first := g.config.RetryAfter
	return backoff.Delay(int(n-1), first, max(RetryAfterMax, first))
}

// RetryAfter returns the delay to suggest to a client that is rejected now. It is the Retry-After of the latest consecutive
// rejection, or the initial value if the last job was admitted.
func (g *Gate) RetryAfter() time.Duration { return g.backoff(g.streak.Load()) }

// Reserve accounts for the memory of a request body that is about to be read, which the sampled readings do not include yet. If
// there is too little, it returns a fault as Admit does. The caller must pass the same number to Release when the body is
// freed.
func (g *Gate) Reserve(bytes int64) error {
	if rejected := DecideBody(g.config.Limits, g.reserved.Add(bytes)); rejected != nil {
		g.reserved.Add(-bytes)
		return g.reject(rejected)
	}
	return nil
}

// Release returns bytes that Reserve accounted for.
func (g *Gate) Release(bytes int64) { g.reserved.Add(-bytes) }

// View is the admission state that GET /health shows. A limit of 0 is disabled.
type View struct {
	MemoryMB          int64
	MemoryReservedMB  int64
	MemoryLimitMB     int64
	DBBytes           int64 // without Readings.History
	DBMaxBytes        int64
	MaxBodyBytes      int64
	RetryAfterSeconds int64
	SyncLagMS         int64
}

// View returns the latest readings and the limits in force.
func (g *Gate) View() View {
	r := g.read()
	return View{
		MemoryMB:          r.Memory / MB,
		MemoryReservedMB:  r.Reserved / MB,
		MemoryLimitMB:     g.config.Limits.Memory / MB,
		DBBytes:           r.DB - r.History,
		DBMaxBytes:        g.config.Limits.dbLimit(r),
		MaxBodyBytes:      g.config.MaxBodyBytes,
		RetryAfterSeconds: int64((g.RetryAfter() + time.Second - 1) / time.Second),
		SyncLagMS:         r.SyncLag.Milliseconds(),
	}
}

// Refuse counts a per-tenant or per-target rejection, and sets its Retry-After if it has none. That delay is constant, because
// one tenant's backlog does not indicate that the node is overloaded. Refuse returns nil if rejected is nil.
func (g *Gate) Refuse(rejected *fault.Error) error {
	if rejected == nil {
		return nil
	}
	g.count(rejected)
	if rejected.RetryAfter <= 0 {
		rejected.RetryAfter = g.config.RetryAfter
	}
	return rejected
}

// CheckMemory returns a fault of kind Overloaded while memory is over its limit. Unlike Admit, it updates no counters.
func (g *Gate) CheckMemory() *fault.Error {
	return Decide(Limits{Memory: g.config.Limits.Memory}, g.read())
}

// CheckDisk is like CheckMemory, but checks the size of the stores, and that the disk has not stalled.
func (g *Gate) CheckDisk() *fault.Error { return g.decide(Limits{DB: g.config.Limits.DB}) }

// DiskIsFull reports whether Admit rejects every job for lack of free space on the volume.
func (g *Gate) DiskIsFull() bool { return g.config.Limits.diskIsFull(g.read()) }
