package fleets

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// The phases of a run besides its faults, in seconds.
const (
	warmUp = 12 // from the start of the nodes to that of the load
	calm   = 45 // of load after the last fault
	lull   = 25 // at the end of the calm, with a quarter of the requests to save CPU time
	trial  = 20 // of further load, in which service must be flawless
)

// world plays one plan.
type world struct {
	plan
	fleet  *nodetest.Fleet
	dir    string    // for the configuration files
	valkey *valkey   // nil if the plan needs none
	trace  io.Writer // gets all events and the nodes' logs; may be nil

	members  []*member
	backends map[*nodetest.Machine]*http.Server
	client   *http.Client
	began    time.Time
	healed   float64 // when the last fault ended
	lull     atomic.Bool
	departed atomic.Bool // the last region has begun its departure, and has not returned
	over     atomic.Bool // clients must start nothing new
	clients  sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	active  []*fault   // the faults under way that only change the network, a disk or the backends
	history []event
}

// play runs the plan and checks its history. The nodes and the backends keep running.
func (w *world) play(ctx context.Context) report {
	w.began = time.Now().Add(time.Minute) // the second minute of the logs is the first of the load
	transport := w.fleet.Transport(clientMachine).(*http.Transport)
	transport.IdleConnTimeout = 90 * time.Second // Go's default, so that no request meets the node's own timeout
	w.client = &http.Client{Transport: transport}
	w.addMembers()
	w.startBackends()
	w.applyFaults()
	w.sleepUntil(-warmUp)
	w.startMembers()

	ctx, stopWatching := context.WithCancel(ctx)
	var watchers, faults sync.WaitGroup
	for _, m := range w.members {
		watchers.Go(func() { w.watch(ctx, m) })
	}
	w.sleepUntil(0)
	for _, region := range w.loadedRegions() {
		w.startClients(region)
	}
	for _, f := range w.faults {
		faults.Go(func() { w.inject(f) })
	}
	faults.Wait()
	w.healed = w.now()
	sleep(calm - lull)
	w.lull.Store(true)
	sleep(lull)
	w.lull.Store(false)
	sleep(trial)
	w.over.Store(true)
	w.clients.Wait()
	w.audit()
	stopWatching()
	watchers.Wait()
	for _, m := range w.running("") {
		w.traceLog(m)
	}
	return check(w.plan, w.events(), w.healed)
}

// audit lets the work finish. It then reads each job of the time of the faults at every node of its region, and at one more.
func (w *world) audit() {
	for _, m := range w.running("") {
		w.roundTrip(m, request{method: "PUT", path: "/targets/backlog.test/limits", body: []byte(`{"rps":50,"max_concurrent":10}`)})
	}
	busy := func(m *member) bool { return m.Gauge("aquifer_queue_backlog")+m.Gauge("aquifer_delayed_jobs") > 0 }
	for limit := w.now() + 120; w.now() < limit && slices.ContainsFunc(w.running(""), busy); {
		sleep(5)
	}
	w.auditInboxes()
	var readers sync.WaitGroup
	for _, e := range ofKind(w.events(), submissions...) {
		if !e.ok() || e.at > w.healed+5 {
			continue
		}
		t, nodes := w.newTask(e.key), w.running(e.key.region())
		if w.departs(e.key.region()) {
			nodes = w.running("")
		}
		if m := pick(t.rand, w.running("")...); !slices.Contains(nodes, m) {
			nodes = append(nodes, m)
		}
		for _, m := range nodes {
			readers.Go(func() { t.sendTo(m, request{kind: auditJob, method: "GET", path: "/jobs/" + e.id}) })
		}
		sleep(0.005)
	}
	readers.Wait()
	for _, m := range w.running("")[:1] {
		health, _ := m.operator.FleetHealth(context.Background()) // a node that does not respond is not ready either
		for _, text := range health.Faults {
			w.record(event{kind: fleetFault, node: m.Name, at: w.now(), text: text})
		}
	}
	for _, m := range w.running("") {
		if !m.ready.Load() {
			w.record(event{kind: notReady, node: m.Name, at: w.now()})
		}
	}
}

// record adds an event that ends now, or later if it says so.
func (w *world) record(e event) event {
	e.end = max(e.end, w.now())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.history = append(w.history, e)
	if w.trace != nil {
		fmt.Fprintln(w.trace, e)
	}
	return e
}

func (w *world) events() []event {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clip(w.history)
}

func (w *world) now() float64 { return time.Since(w.began).Seconds() }

func (w *world) sleepUntil(at float64) { sleep(at - w.now()) }

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func sleep(s float64) { time.Sleep(seconds(s)) }

// must is for errors of the rig itself, on goroutines that cannot end the test.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
