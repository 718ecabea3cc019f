package jobmetrics

import (
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/testkit/metrictest"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func jobOf(user string) *job.Job { return &job.Job{Request: job.Request{UserID: user}} }

func TestLabelsAreBounded(t *testing.T) {
	const extra = 20
	registry := prometheus.NewRegistry()
	r := New(registry, true)
	views := make([]queue.View, maxLabelValues+extra)
	var all sync.WaitGroup
	for i := range views {
		views[i] = queue.View{Target: fmt.Sprint("http://api-", i), Backlog: 3, Lanes: 2}
		for range 2 {
			all.Go(func() {
				r.Target(views[i].Target).Finished(jobOf(fmt.Sprint("user-", i)), &job.End{Status: job.Completed})
			})
		}
	}
	all.Wait()
	registry.MustRegister(r.Gauges(func() []queue.View { return views }))
	for name, want := range map[string]float64{
		"aquifer_jobs_total": 2, "aquifer_tenant_jobs_total": 2, "aquifer_backlog_jobs": 3, "aquifer_active_queues": 2,
	} {
		if got := metrictest.Value(t, registry, name, overflowLabel); got != want*extra {
			t.Errorf("%s of %s is %v, want %v", name, overflowLabel, got, want*extra)
		}
	}
	if targets, tenants := len(r.targets.own()), len(r.tenants.own()); targets != maxLabelValues || tenants != maxLabelValues {
		t.Errorf("%d targets and %d tenants have series", targets, tenants)
	}
}

func TestAHeldTargetHasNoFlowRate(t *testing.T) {
	registry := prometheus.NewRegistry()
	limits := pace.Limits{RPS: pace.Level{Value: 5}}
	registry.MustRegister(New(registry, false).Gauges(func() []queue.View {
		return []queue.View{{Target: "pool:gpu", Limits: limits}, {Target: "pool:empty", Limits: limits, Paused: true}}
	}))
	for target, want := range map[string]float64{"pool:gpu": 5, "pool:empty": 0} {
		if got := metrictest.Value(t, registry, "aquifer_flow_rate_rps", target); got != want {
			t.Errorf("%s has the rate %v, want %v", target, got, want)
		}
	}
}

func TestInvalidUTF8AndControlCharactersAreReplacedInLabels(t *testing.T) {
	registry := prometheus.NewRegistry()
	New(registry, true).Target("http://api").Finished(jobOf("a\xff\r\x1b\u0085"), &job.End{Status: job.Failed})
	if got := metrictest.Value(t, registry, "aquifer_tenant_jobs_total", "a\uFFFD\uFFFD\uFFFD\uFFFD"); got != 1 {
		t.Errorf("counted %v jobs", got)
	}
}

func TestStatusClasses(t *testing.T) {
	for want, a := range map[string]job.Attempt{
		"2xx": {Status: 204}, "3xx": {Status: 302}, "4xx": {Status: 404}, "429": {Status: 429}, "5xx": {Status: 500}, "error": {Error: job.Internal},
	} {
		if got := statusClasses[statusClass(&a)]; got != want {
			t.Errorf("%+v has class %s, want %s", a, got, want)
		}
	}
}

func TestFairnessCoversTwoPeriods(t *testing.T) {
	const start = 1000 * periodMS
	var f fairness
	for range 3 {
		f.add("busy", start)
	}
	f.add("quiet", start+periodMS)
	for _, step := range []struct {
		at   int64
		want float64
	}{{start + periodMS, 0.8}, {start + 2*periodMS, 1}, {start + 3*periodMS, 0}} {
		if got, ok := f.index(step.at); math.Abs(got-step.want) > 1e-9 || ok != (step.want > 0) {
			t.Errorf("after %d ms the index is %v (%v), want %v", step.at-start, got, ok, step.want)
		}
	}
	for i := range 2 * maxUsers {
		f.add(fmt.Sprint(i), start+3*periodMS)
	}
	if len(f.current) != maxUsers {
		t.Errorf("%d users are tracked", len(f.current))
	}
}

// recordJob returns a function that records what a node records for a job with one attempt.
func recordJob() func() {
	r, j := New(prometheus.NewRegistry(), true), jobOf("user")
	attempt, end := &job.Attempt{Status: 200}, &job.End{Status: job.Completed, At: 20}
	return func() {
		target := r.Target("https://api.example.com")
		target.Attempted(attempt)
		target.Finished(j, end)
	}
}

func TestRecordingDoesNotAllocate(t *testing.T) {
	if n := testing.AllocsPerRun(100, recordJob()); n != 0 {
		t.Errorf("%v allocations per job", n)
	}
}

func BenchmarkRecordJob(b *testing.B) {
	record := recordJob()
	for b.Loop() {
		record()
	}
}

func TestFirstScrapeOfABacklogHasItsOutcomesAtZero(t *testing.T) {
	for range 20 { // a registry runs its collectors in a random order
		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(New(registry, false).Gauges(func() []queue.View { return []queue.View{{Target: "http://api", Backlog: 1}} }))
		families, err := registry.Gather()
		zeros := 0
		for _, f := range families {
			for _, m := range f.GetMetric() {
				if f.GetName() == "aquifer_jobs_total" && m.GetCounter().GetValue() == 0 {
					zeros++
				}
			}
		}
		if err != nil || zeros != len(outcomes) {
			t.Fatalf("%d series are 0, want %d: %v", zeros, len(outcomes), err)
		}
	}
}

func TestIdleTargetsFreeTheirLabels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := prometheus.NewRegistry()
		r := New(registry, false)
		registry.MustRegister(r.Gauges(func() []queue.View { return []queue.View{{Target: "http://api-0"}} }))
		finish := func(target string) {
			r.Target(target).Finished(jobOf("ada"), &job.End{Status: job.Completed, At: time.Now().UnixMilli()})
		}
		for i := range maxLabelValues {
			finish(fmt.Sprint("http://api-", i))
		}
		time.Sleep(time.Hour)
		finish("http://api-1") // without a queue
		metrictest.Value(t, registry, "aquifer_backlog_jobs", "http://api-0")
		finish("http://new")
		for target, want := range map[string]float64{"http://api-0": 1, "http://api-1": 2, "http://new": 1} {
			if got := metrictest.Value(t, registry, "aquifer_jobs_total", "completed", target); got != want {
				t.Errorf("%s has %v jobs, want %v", target, got, want)
			}
		}
		families, _ := registry.Gather()
		for _, f := range families {
			if len(f.GetMetric()) > 3*len(statusClasses) {
				t.Errorf("%s has %d series", f.GetName(), len(f.GetMetric()))
			}
		}
	})
}
