package inbound

import (
	"context"
	"math"
	"strconv"
	"sync/atomic"
	"time"
)

// interval is the time from one tick to the next.
const interval = time.Second

// minAdvertised is the lowest rate advertised to a client, so that no client is asked to stop completely.
const minAdvertised = 0.01

// Meter measures a node's incoming jobs and computes the submission rate to advertise to each client. It is safe for concurrent
// use, but only one goroutine at a time may call Run.
type Meter struct {
	// HasRoom returns Readings.HasRoom. It may be nil, and must not change once Run has started.
	HasRoom func() bool

	backlog    func() int
	samples    samples
	callers    *callers
	advice     atomic.Pointer[advice] // result of the last tick
	controller *Controller            // owned by the goroutine that calls Run
}

// advice is the result of one tick.
type advice struct {
	State
	callers int    // active clients at the tick
	text    string // cached result of format(callers)
}

// perCaller returns the rate divided among the given number of clients.
func (a *advice) perCaller(callers int) float64 { return max(a.Rate/float64(callers), minAdvertised) }

// format returns perCaller as a header value with two decimals.
func (a *advice) format(callers int) string {
	return strconv.FormatFloat(a.perCaller(callers), 'f', 2, 64)
}

// NewMeter returns a Meter. backlog must return the number of jobs that the node has accepted but not dispatched.
func NewMeter(c Config, backlog func() int) *Meter {
	m := &Meter{backlog: backlog, callers: newCallers(), controller: NewController(c, time.Now())}
	m.publish(m.controller.State())
	return m
}

// Run adjusts the rate once a second until ctx ends.
func (m *Meter) Run(ctx context.Context) error {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	var buf []time.Duration
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
			buf = m.tick(buf)
		}
	}
}

// tick feeds one interval's measurements to the controller. It collects latencies in buf and returns the buffer for reuse.
func (m *Meter) tick(buf []time.Duration) []time.Duration {
	m.callers.tick()
	inserts, latencies := m.samples.take(buf[:0])
	r := Readings{Inserts: inserts, Latencies: latencies, Backlog: m.backlog()}
	r.HasRoom = m.HasRoom != nil && m.HasRoom()
	m.publish(m.controller.Tick(time.Now(), r))
	return latencies
}

func (m *Meter) publish(s State) {
	a := &advice{State: s, callers: m.callers.count()}
	a.text = a.format(a.callers)
	m.advice.Store(a)
}

// Inserted records a newly stored job and the duration of its insert.
func (m *Meter) Inserted(took time.Duration) { m.samples.add(took) }

// Advertise marks a user as active, and returns each client's allowed jobs per second as a header value with two decimals. user
// is empty for an unidentified client.
func (m *Meter) Advertise(user string) string {
	m.callers.record(user)
	a, callers := m.advice.Load(), m.callers.count()
	if callers == a.callers { // most of the time
		return a.text
	}
	return a.format(callers)
}

// View is the meter's state as GET /health shows it. Rates are in jobs per second with two decimals. Latencies are in ms with
// three decimals, and 0 means unknown.
type View struct {
	AdvertisedRPS    float64 // for all callers together
	PerCallerRPS     float64
	ActiveCallers    int
	InsertsPerSec    float64
	P95InsertMS      float64
	BaselineInsertMS float64
	BenchmarkRPS     float64
	ThresholdRPS     float64
	ServerBacklog    int
	Cuts, Raises     int
	LastAdjustment   string
}

// View returns the state after the last tick and the current number of active clients.
func (m *Meter) View() View {
	s, active := m.advice.Load(), m.callers.count()
	return View{
		AdvertisedRPS:    decimals(s.Rate, 100),
		PerCallerRPS:     decimals(s.perCaller(active), 100),
		ActiveCallers:    active,
		InsertsPerSec:    decimals(s.InsertsPerSec, 100),
		P95InsertMS:      decimals(s.P95.Seconds()*1000, 1000),
		BaselineInsertMS: decimals(s.Baseline.Seconds()*1000, 1000),
		BenchmarkRPS:     m.controller.benchmark,
		ThresholdRPS:     decimals(s.Threshold, 100),
		ServerBacklog:    s.Backlog,
		Cuts:             s.Cuts, Raises: s.Raises,
		LastAdjustment: string(s.LastAdjustment),
	}
}

// decimals rounds v to the nearest multiple of 1/parts.
func decimals(v, parts float64) float64 { return math.Round(v*parts) / parts }
