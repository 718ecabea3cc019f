package fleets

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// The workloads on which the operator acts. Each has a host of its own in each region.
const (
	pausedJobs   = "paused"
	filteredJobs = "filtered" // delayed, and cancelled by a filter
)

// The scopes of a pause.
const inRegion, inFleet = "region", "fleet"

func operatedHost(region, workload string) string { return region + "-" + workload }

func (t task) submitPaused() {
	t.submit(submit, t.newJob(operatedHost(t.key.region(), pausedJobs), quickWork))
}

func (t task) submitFiltered() {
	j := t.newJob(operatedHost(t.key.region(), filteredJobs), quickWork)
	j.DelayMS = pick(t.rand, 10_000, 40_000)
	t.submit(submit, j)
}

// pauseAndResume pauses the region's host again and again, until the load ends. A command may fail during a fault. The last resume
// comes after all faults.
func (t task) pauseAndResume() {
	scope := inRegion
	if len(t.regions) > 1 {
		scope = pick(t.rand, inRegion, inFleet)
	}
	lengths, resumeScope := []float64{5, 20, 45, 90}, scope
	if t.departs(t.key.region()) { // the load balancer may lead to another region by then
		if resumeScope = inFleet; t.departure().kind == drain {
			lengths = []float64{5, 20} // a pause holds up a drain
		}
	}
	for sleep(14 * t.rand.Float64()); !t.over.Load(); sleep(pick(t.rand, 3.0, 7)) {
		t.setPaused(pause, scope)
		for until := t.now() + pick(t.rand, lengths...); t.now() < until && !t.over.Load(); {
			sleep(1)
		}
		t.setPaused(resume, resumeScope)
	}
}

// setPaused does what aquifer targets pause and resume do. Its event has the scope as its ID, and is ok only if the command succeeds.
func (t task) setPaused(verb eventKind, scope string) {
	path := "/targets/" + operatedHost(t.key.region(), pausedJobs) + ".test/" + string(verb) + "?scope=" + scope
	e := t.roundTrip(t.balance(t.rand, t.key.region(), false), request{kind: verb, method: "POST", path: path})
	var list client.TargetList
	if e.ok() {
		must(0, json.Unmarshal([]byte(e.text), &list))
	}
	if list.MissingNodes != nil || slices.ContainsFunc(list.OtherRegions, func(r client.RegionBackend) bool { return r.State == "unknown" }) {
		e.status = http.StatusBadGateway
	}
	e.key, e.id = t.key, scope
	t.record(e)
}

// cancelByFilter does what aquifer job cancel --target does, without its retries.
func (t task) cancelByFilter() {
	ctx, cancel := context.WithTimeout(context.Background(), seconds(clientTimeout))
	defer cancel()
	m := t.balance(t.rand, t.key.region(), false)
	e := event{kind: cancelFilter, key: t.key, node: m.Name, at: t.now(), status: http.StatusOK}
	for _, err := range m.operator.CancelMatching(ctx, client.Query{Target: operatedHost(t.key.region(), filteredJobs) + ".test"}) {
		if err != nil {
			e.status, e.text = 0, err.Error()
			break
		}
	}
	t.record(e)
}
