// Package resultroom keeps results from filling the disk.
//
// Admission stops only new jobs, and the results of accepted ones can be far larger than their requests. When room runs
// short, a Guard first deletes the history, and then cuts the results that webhooks have delivered. If that is not enough,
// it keeps jobs from starting, which leaves the store the room to record deliveries. Shares keeps one user from
// taking all of the store's limit.
//
// A cut result keeps 64 KiB, and the oldest go first. Jobs usually stop at 256 MB of free space, and /ready then fails. A response
// that has arrived and does not fit waits a minute for room before its job fails.
//
// Once the store is nine tenths full, a user who holds more than the room that is left is rejected. If results are most of what
// that user holds, the user's queued jobs wait too. A user holds the requests and results of all jobs that are unfinished or within
// their minimum retention, before compression. Each node counts for itself.
package resultroom

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// idlePoll is how often Run checks the room unasked. retryPause follows a pass that has cut nothing.
	idlePoll   = 5 * time.Second
	retryPause = time.Second
	// admitWait limits how long a submission waits for room, and resultWait how long a response does.
	admitWait  = 2 * time.Second
	resultWait = time.Minute
)

// startRoom returns the free space that a job needs to start. It exceeds what Pebble needs for its compactions.
func startRoom(r admit.Readings) int64 { return min(r.Volume/4, max(256*admit.MB, r.DB/10)) }

// deliveryRoom returns the free space that no large result may take.
func deliveryRoom(volume int64) int64 { return min(volume/16, 32*admit.MB) }

// History is the finished jobs that stay only while there is room. *retention.History implements it.
type History interface {
	Jobs() int64
	// Trim deletes jobs, given the store's limit and the bytes that it lacks. It reports whether it has freed space.
	Trim(ctx context.Context, limit, lacking int64) (bool, error)
}

// Config configures a Guard.
type Config struct {
	Store   store.ResultKeeper
	History History
	Gate    *admit.Gate
	Sampler *admit.Sampler
	// Space returns the bytes that the store can still use, and the size of its volume.
	Space  func() (free, volume int64, err error)
	Logger *slog.Logger
}

// Guard makes and keeps room on the store's volume. It is safe for concurrent use. A nil Guard always has room.
type Guard struct {
	Config
	wake    chan struct{}
	writing atomic.Int64 // the space that Reserve has promised
	// fewResults is set if the disk is short of space for another reason. Stopping jobs would then free none.
	fewResults atomic.Bool
	// starved is set once a result has not fit. Jobs then stop whatever fills the disk, or they would lose theirs too.
	starved atomic.Bool
	stopLog ratelog.Limiter
	stop    atomic.Pointer[hold.Period] // see LatestStop

	mu       sync.Mutex    // guards the fields below
	passed   chan struct{} // closed at the end of the next pass
	uncutFor time.Time     // until then, a pass would find nothing to cut
}

// New returns a Guard.
func New(c Config) *Guard {
	return &Guard{Config: c, wake: make(chan struct{}, 1), passed: make(chan struct{})}
}

// lacking returns how many bytes must be freed before a job may start.
func (g *Guard) lacking() int64 {
	r := g.Sampler.Read(time.Now())
	return max(startRoom(r)-r.Free, 0)
}

// Stopped reports whether no job may start, because its result might not fit.
func (g *Guard) Stopped() bool {
	if g == nil || g.lacking() == 0 {
		return false
	}
	chans.Notify(g.wake)
	return !g.fewResults.Load() || g.starved.Load()
}

// MayStart reports whether a job may start. It waits briefly before it returns false, so the caller can ask again at once.
func (g *Guard) MayStart(ctx context.Context) bool {
	if !g.Stopped() {
		return true
	}
	now := time.Now()
	stop := g.LatestStop()
	if now.After(stop.Until) {
		stop.Since = now
	}
	stop.Until = now.Add(3 * retryPause) // the next call extends it
	g.stop.Store(&stop)
	return ctxtime.Sleep(ctx, retryPause) && !g.Stopped()
}

// LatestStop returns the latest period in which MayStart has kept jobs waiting. It does not block.
func (g *Guard) LatestStop() hold.Period {
	if g == nil || g.stop.Load() == nil {
		return hold.Period{}
	}
	return *g.stop.Load()
}

// Reserve waits until a result of the given size fits. If it reports true, the caller must call Release after the write.
func (g *Guard) Reserve(ctx context.Context, bytes int) bool {
	if g == nil {
		return true
	}
	for end := time.Now().Add(resultWait); ; {
		if g.reserve(bytes) {
			return true
		}
		g.starved.Store(true)
		chans.Notify(g.wake)
		if time.Now().After(end) || !ctxtime.Sleep(ctx, admit.SampleAge) {
			return false
		}
	}
}

// TryReserve is Reserve for a result that a job can do without. It does not wait, and leaves the room that jobs need to
// start.
func (g *Guard) TryReserve(bytes int) bool { return g.lacking() == 0 && g.reserve(bytes) }

func (g *Guard) reserve(bytes int) bool {
	needed := 2 * g.writing.Add(int64(bytes)) // a store writes its log first
	free, volume, err := g.Space()
	if err != nil || free-needed >= deliveryRoom(volume) {
		return true
	}
	g.Release(bytes)
	return false
}

// Release ends a reservation.
func (g *Guard) Release(bytes int) {
	if g != nil {
		g.writing.Add(-int64(bytes))
	}
}

// MakeRoom waits briefly for delivered results to be cut. It reports whether the store may have become smaller.
func (g *Guard) MakeRoom() bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	passed, uncutFor := g.passed, g.uncutFor
	g.mu.Unlock()
	if time.Now().Before(uncutFor) {
		return false
	}
	chans.Notify(g.wake)
	select {
	case <-passed:
		return true
	case <-time.After(admitWait):
		return false
	}
}

// Run makes room until ctx ends, and returns nil.
func (g *Guard) Run(ctx context.Context) error {
	chans.Notify(g.wake) // until the first count, the history counts against the limit
	for {
		poll := idlePoll
		if g.History.Jobs() > 0 { // admission does not count it, and so asks for no room in time
			poll = retryPause
		}
		select {
		case <-g.wake:
		case <-time.After(poll):
		case <-ctx.Done():
			return nil
		}
		began := time.Now()
		freed, err := g.trimHistory(ctx)
		if !freed {
			var cutErr error
			freed, cutErr = g.cutResults(ctx)
			err = errors.Join(err, cutErr)
		}
		if err != nil && ctx.Err() == nil {
			g.Logger.Warn("making room for results failed", "error", err)
		}
		var pause time.Duration
		if !freed {
			pause = min(max(retryPause, 4*time.Since(began)), idlePoll)
		} else {
			ctxtime.Sleep(ctx, admit.SampleAge) // the store caches its size
			g.Sampler.Expire()
		}
		g.mu.Lock()
		close(g.passed)
		g.passed = make(chan struct{})
		g.uncutFor = time.Now().Add(pause)
		g.mu.Unlock()
		ctxtime.Sleep(ctx, pause)
	}
}

// trimHistory keeps the history well clear of both the store's limit and the space that jobs need to start. It reports
// whether it has freed space.
func (g *Guard) trimHistory(ctx context.Context) (bool, error) {
	r := g.Sampler.Read(time.Now())
	limit := cmp.Or(g.Gate.View().DBMaxBytes, r.DB+r.Free)
	return g.History.Trim(ctx, limit, max(r.DB+r.Admitted-limit/10*9, startRoom(r)/4*5-r.Free))
}

// cutResults cuts delivered results if room is short, and reports whether there were any. It cuts a tenth of the
// store more than it must, so that the next jobs find room.
func (g *Guard) cutResults(ctx context.Context) (bool, error) {
	r := g.Sampler.Read(time.Now())
	lacking := g.lacking()
	stopped := false
	if lacking > 0 {
		results, err := g.Store.ResultBytes(ctx)
		stopped = err == nil && results >= startRoom(r)/2
	}
	g.fewResults.Store(lacking > 0 && !stopped)
	if r.Free >= 2*deliveryRoom(r.Volume) {
		g.starved.Store(false)
	}
	if stopped || g.starved.Load() {
		if _, ok := g.stopLog.Allow(time.Minute); ok {
			g.Logger.Warn("no disk space for results; jobs wait until there is", "free_bytes", r.Free)
		}
	}
	if limit := g.Gate.View().DBMaxBytes; limit > 0 {
		lacking = max(lacking, r.DB+r.Admitted-limit/10*9) // Shares keeps the last tenth
	}
	if lacking <= 0 {
		return false, nil
	}
	cut, err := g.Store.CutResults(ctx, lacking+r.DB/10)
	if cut > 0 {
		g.Logger.Info("the store is short of room; cut delivered results to 64 KiB", "results", cut)
	}
	return cut > 0, err
}
