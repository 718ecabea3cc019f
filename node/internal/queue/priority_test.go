package queue

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const high, normal, low = job.PriorityHigh, job.PriorityNormal, job.PriorityLow

// jobOf returns a job for the target "a". With a model, it is the call of a route.
func jobOf(user, model string, p job.Priority) *job.Job {
	j := &job.Job{Request: job.Request{UserID: user, URL: "http://a/", Priority: p}, Shared: user == ""}
	if model != "" {
		j.Request.Call = &job.Call{Resource: model, Class: 1}
	}
	return j
}

func laneOfCall(user, model string, p job.Priority) job.Lane { return jobOf(user, model, p).Lane() }

// ranked is a queue whose jobs are stored whole, so that a metered target can price them.
type ranked struct {
	*fixture
	starts
	jobs sync.Map // job.ID to *job.Job
	took func(*job.Job) time.Duration
	sig  pace.Signal
}

func newRanked(s pace.Settings) *ranked {
	r := &ranked{took: func(*job.Job) time.Duration { return time.Second }}
	r.fixture = newFixture(Config{
		Window: 8, Settings: func(string) pace.Settings { return s },
		Read: func(_ context.Context, id job.ID) (job.Snapshot, error) { return job.Snapshot{Job: r.job(id)}, nil },
		Runner: runner(func(t *Turn) Verdict {
			if !t.Depart(context.Background()) {
				return Unsent
			}
			r.note(t)
			time.Sleep(r.took(r.job(t.Entry.ID)))
			t.Release(r.sig)
			return Ended
		}),
	})
	return r
}

func (r *ranked) job(id job.ID) *job.Job {
	j, _ := r.jobs.Load(id)
	return j.(*job.Job)
}

// restore adds n copies of a job that a previous process has left.
func (r *ranked) restore(j *job.Job, n int) (last job.Entry) {
	for range n {
		r.ids++
		r.jobs.Store(id(r.ids), j)
		last = r.disk.insert(j.Lane(), id(r.ids))
		r.Restore(last)
	}
	return last
}

func (r *ranked) submit(j *job.Job) (job.Entry, Load) {
	r.ids++
	r.jobs.Store(id(r.ids), j)
	p, load := r.Join(j.Lane(), id(r.ids))
	e := r.disk.insert(j.Lane(), id(r.ids))
	p.Push(e, &job.Snapshot{Job: j})
	return e, load
}

// order returns the first letter of the priority of each job that has started.
func (r *ranked) order() string {
	var b strings.Builder
	for _, s := range r.all() {
		b.WriteByte(r.job(s.ID).Request.Priority.String()[0])
	}
	return b.String()
}

func (r *ranked) runFor(t *testing.T, d time.Duration) {
	stop := r.start(t)
	time.Sleep(d)
	stop()
}

var (
	oneSlot     = pace.Settings{RPS: 1000, MaxConcurrent: 1}
	meteredSlot = pace.Settings{RPS: 1000, MaxConcurrent: 1, Metering: pace.Metering{LearnLimits: true}}
)

// layouts lists the models of a tenant's high, normal and low jobs.
var layouts = map[string][3]string{"one flow": {}, "three flows": {"m", "", "n"}}

func TestHigherPrioritiesGoFirstAndLowerOnesKeepAShare(t *testing.T) {
	for _, s := range []pace.Settings{oneSlot, meteredSlot} {
		for _, user := range []string{"ada", ""} {
			for name, models := range layouts {
				bubble(t, func(t *testing.T) {
					r := newRanked(s)
					r.restore(jobOf(user, models[2], low), 20)
					r.restore(jobOf(user, models[1], normal), 14)
					r.restore(jobOf(user, models[0], high), 20)
					r.runFor(t, time.Hour)
					want := "hhhhhhhhhnl" + "hhhhhhhhhnl" + "hh" + "nnnnnnnnnl" + "nnn" + strings.Repeat("l", 17)
					if got := r.order(); got != want {
						t.Errorf("%s of %q, metered %v:\n got %s\nwant %s", name, user, s.Metering.Enabled(), got, want)
					}
					r.empty(t)
				})
			}
		}
	}
}

func TestPrioritiesDoNotRaiseATenantsShare(t *testing.T) {
	weights := pace.Metering{Weights: pace.NewWeights(map[string]float64{"bob": 2})}
	for kind, c := range map[string]struct {
		pace.Settings
		want float64 // ada's time at the target, divided by bob's
	}{
		"plain":   {oneSlot, 1},
		"metered": {meteredSlot, 1},
		"weights": {pace.Settings{RPS: 1000, MaxConcurrent: 4, Metering: weights}, 0.5},
		"by use":  {pace.Settings{RPS: 1000, MaxConcurrent: 4, Fairness: pace.ByUse}, 1},
	} {
		for name, models := range layouts {
			bubble(t, func(t *testing.T) {
				r := newRanked(c.Settings)
				if c.Fairness == pace.ByUse {
					r.took = func(j *job.Job) time.Duration { return time.Second << (1 - j.Request.Priority) / 2 }
				}
				for i, p := range []job.Priority{high, normal, low} {
					r.restore(jobOf("ada", models[i], p), 1000)
				}
				r.restore(jobOf("bob", "", normal), 1000)
				r.runFor(t, 200*time.Second)
				used := map[string]float64{}
				for _, s := range r.all() {
					used[r.job(s.ID).Request.UserID] += r.took(r.job(s.ID)).Seconds()
				}
				if got := used["ada"] / used["bob"]; math.Abs(got-c.want) > 0.02 {
					t.Errorf("%s, %s: the tenants used %v", kind, name, used)
				}
			})
		}
	}
}

func TestAHighJobTakesTheNextSlotFromADeepBacklog(t *testing.T) {
	ramp := pace.Settings{RPS: 1000, MaxConcurrent: 1, Metering: pace.Metering{StartRPS: 0.1}} // the flows wait for their API key
	for _, s := range []pace.Settings{oneSlot, meteredSlot, ramp} {
		for _, class := range []uint8{1, 2} {
			bubble(t, func(t *testing.T) {
				r := newRanked(s)
				r.restore(jobOf("ada", "m", low), 3000)
				defer r.start(t)()
				chat := jobOf("ada", "m", high)
				chat.Request.Call.Class = class
				for range 12 {
					synctest.Sleep(3300 * time.Millisecond)
					before := len(r.all())
					e, load := r.submit(chat)
					at, _, _ := r.Standing(t.Context(), e)
					if wait := r.ExpectedWait(e.Lane, e.ID, load.LaneBacklog-1); at.Position > 1 || max(wait, at.ETA) > 10*time.Second {
						t.Errorf("the high job is at %+v and expects to wait %v", at, wait)
					}
					time.Sleep(10 * time.Second)
					if got := r.all()[before]; got.ID != e.ID {
						t.Fatalf("%+v, class %d: the jobs after the high one's arrival were %s", s, class, r.order()[before:])
					}
				}
			})
		}
	}
}

func TestPositionsAndEstimatesCountOtherPriorities(t *testing.T) {
	for name, models := range layouts {
		bubble(t, func(t *testing.T) {
			r := newRanked(pace.Settings{RPS: 1, MaxConcurrent: 10})
			marked := []job.Entry{r.restore(jobOf("ada", models[2], low), 3), r.restore(jobOf("ada", models[1], normal), 20)}
			marked = append(marked, r.restore(jobOf("ada", models[2], low), 30), r.restore(jobOf("ada", models[0], high), 40))
			predicted := map[job.ID]Standing{}
			for _, e := range marked {
				predicted[e.ID], _, _ = r.Standing(t.Context(), e)
			}
			begin := time.Now()
			r.runFor(t, time.Hour)
			for i, s := range r.all() {
				if p, ok := predicted[s.ID]; ok && (math.Abs(float64(p.Position-i-1)) > 3 || (s.at.Sub(begin)-p.ETA).Abs() > 4*time.Second) {
					t.Errorf("%s: job %d started after %v, predicted %+v", name, i+1, s.at.Sub(begin), p)
				}
			}
		})
	}
}

func TestALowCallExpectsToWaitForHigherPriorities(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRanked(pace.Settings{RPS: 1, MaxConcurrent: 10})
		r.restore(jobOf("ada", "", high), 100)
		r.restore(jobOf("ada", "", low), 4)
		e, load := r.submit(jobOf("ada", "", low))
		expected, least := r.ExpectedWait(e.Lane, e.ID, load.LaneBacklog-1), r.LeastWait(e.Lane, e.ID, 4)
		if expected != 49*time.Second || least != expected {
			t.Errorf("the fifth low job expects to wait %v, and at least %v", expected, least)
		}
	})
}

func TestPrioritiesHaveOneBacklogAndOneThrottle(t *testing.T) {
	for name, sig := range map[string]pace.Signal{
		"Retry-After": {Failed: true, RetryAfter: pace.RetryAfter{OK: true, Wait: 10 * time.Second}},
		"slow start":  {},
	} {
		var started []string
		for _, priorities := range [][]job.Priority{{normal, normal, normal}, {low, normal, high}} {
			bubble(t, func(t *testing.T) {
				r := newRanked(pace.Settings{RPS: 1000, MaxConcurrent: 1, SlowStart: !sig.Failed})
				r.sig, r.took = sig, func(*job.Job) time.Duration { return time.Millisecond }
				for _, p := range priorities {
					r.restore(jobOf("ada", "", p), 100)
				}
				_, views, _ := r.View("http://a", 10)
				load := r.Load(laneOfCall("ada", "", high))
				r.runFor(t, 15*time.Second)
				started = append(started, fmt.Sprint(len(r.all()), views, load.ActiveLanes, load.LaneBacklog))
			})
		}
		if started[0] != started[1] {
			t.Errorf("%s: one priority has %s, three have %s", name, started[0], started[1])
		}
	}
}
