package main

import (
	"crypto/rand"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// at returns the test time s seconds after the start.
func at(s float64) time.Time { return time.Unix(1000, 0).Add(time.Duration(s * float64(time.Second))) }

// made returns the ID of a job that n1 created at the given second.
func made(second float64) string {
	id, err := job.IDs{Tag: job.TagOf("n1"), Rand: rand.Reader}.New(at(second))
	if err != nil {
		return err.Error()
	}
	return id.String()
}

// jobHistory describes one job that was sent at second 0.
type jobHistory struct {
	acked float64 // when n1 created and acknowledged it; negative means never
	calls []event
	hooks []event
}

func ran(node endpoint, second float64) event {
	return event{At: at(second), Node: node, Job: "j", Executed: true}
}

func told(node endpoint, second float64, status string) event {
	return event{At: at(second), Node: node, Delivery: "webhook:j", Job: "j", Status: status}
}

func (d jobHistory) judge(disturbed ...disturbance) account {
	l := newLedger()
	l.send("k", "ada", at(0), at(0))
	if d.acked >= 0 {
		l.record("k", harness.Accepted, event{Job: made(d.acked), Node: "n1", At: at(d.acked)})
	}
	for kind, events := range map[harness.Kind][]event{harness.Called: d.calls, harness.Delivered: d.hooks} {
		for _, e := range events {
			l.record("k", kind, e)
		}
	}
	return l.judge(disturbed)
}

func TestVerdict(t *testing.T) {
	done := []event{told("n1", 2, "completed")}
	crash := disturbance{What: "kill -9", Place: "n1", From: at(2), Until: at(10)}
	lostVolume := disturbance{What: "volume lost", Place: "n1", From: at(2), Until: at(10), Volume: true}
	elsewhere := disturbance{What: "kill -9", Place: "n3", From: at(2), Until: at(10), Volume: true}
	twice := []event{ran("n1", 1), ran("n2", 3)}
	second := ran("n2", 3)
	second.Job = "k"
	for _, c := range []struct {
		name      string
		tale      jobHistory
		disturbed []disturbance
		want      account // the counts, except Sent and the latencies
		faults    string  // text expected in the only fault
	}{
		{"done", jobHistory{acked: 1, calls: []event{ran("n1", 1)}, hooks: done}, nil, account{Accepted: 1, Completed: 1}, ""},
		{"lost", jobHistory{acked: 1}, nil, account{Accepted: 1, Lost: 1}, "lost: k of ada"},
		{"run but not told", jobHistory{acked: 1, calls: []event{ran("n1", 1)}}, nil, account{Accepted: 1, Lost: 1}, "called 1 times"},
		{"lost with its volume", jobHistory{acked: 1}, []disturbance{lostVolume}, account{Accepted: 1, LostWithVolume: 1}, ""},
		{"accepted after the volume was lost", jobHistory{acked: 5}, []disturbance{lostVolume}, account{Accepted: 1, Lost: 1}, "lost:"},
		{"another node's volume was lost", jobHistory{acked: 1}, []disturbance{elsewhere}, account{Accepted: 1, Lost: 1}, "lost:"},
		{"a kill loses nothing", jobHistory{acked: 1}, []disturbance{crash}, account{Accepted: 1, Lost: 1}, "lost:"},
		{"failed", jobHistory{acked: 1, hooks: []event{told("n1", 2, "failed")}}, nil, account{Accepted: 1, Failed: 1}, "jobs failed"},
		{"never acknowledged", jobHistory{acked: -1}, nil, account{Unacknowledged: 1}, "never acknowledged"},
		{
			"twice", jobHistory{acked: 1, calls: twice, hooks: done}, nil,
			account{Accepted: 1, Completed: 1, ExecutedTwice: 1, TwiceBecause: map[string]int{unexplained: 1}}, "executed twice: k of ada",
		},
		{
			"twice because of a kill", jobHistory{acked: 1, calls: twice, hooks: done}, []disturbance{crash},
			account{Accepted: 1, Completed: 1, ExecutedTwice: 1, TwiceBecause: map[string]int{"kill -9": 1}}, "",
		},
		{
			"twice, long before the kill", jobHistory{acked: 1, calls: twice, hooks: done}, []disturbance{{What: "kill -9", Place: "n1", From: at(2.5)}},
			account{Accepted: 1, Completed: 1, ExecutedTwice: 1, TwiceBecause: map[string]int{unexplained: 1}}, "executed twice",
		},
		{
			"twice, as the second node was killed", jobHistory{acked: 1, calls: twice, hooks: done}, []disturbance{{What: "kill -9", Place: "n2", From: at(2)}},
			account{Accepted: 1, Completed: 1, ExecutedTwice: 1, TwiceBecause: map[string]int{unexplained: 1}}, "executed twice",
		},
		{
			"twice as two jobs, as the second node was killed", jobHistory{acked: 1, calls: []event{ran("n1", 1), second}, hooks: done},
			[]disturbance{{What: "kill -9", Place: "n2", From: at(2)}},
			account{Accepted: 1, Completed: 1, ExecutedTwice: 1, TwiceBecause: map[string]int{"kill -9": 1}}, "",
		},
		{
			"twice, and another node was killed", jobHistory{acked: 1, calls: twice, hooks: done}, []disturbance{elsewhere},
			account{Accepted: 1, Completed: 1, ExecutedTwice: 1, TwiceBecause: map[string]int{unexplained: 1}}, "executed twice",
		},
		{
			"told twice", jobHistory{acked: 1, hooks: append(done, told("n1", 3, "completed"))}, nil,
			account{Accepted: 1, Completed: 1, HooksTwice: 1, HooksBecause: map[string]int{unexplained: 1}}, "came again",
		},
		{
			"told twice because of a kill", jobHistory{acked: 1, hooks: append(done, told("n1", 11, "completed"))}, []disturbance{crash},
			account{Accepted: 1, Completed: 1, HooksTwice: 1, HooksBecause: map[string]int{"kill -9": 1}}, "",
		},
		{
			"a call that the target was too busy for", jobHistory{acked: 1, calls: []event{{At: at(1), Node: "n1"}, ran("n1", 3)}, hooks: done}, nil,
			account{Accepted: 1, Completed: 1}, "",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := c.tale.judge(c.disturbed...)
			// A run without an accepted job has an extra fault, which has its own test.
			faults := strings.TrimSuffix(strings.Join(got.faults, "\n"), "\nno job was accepted")
			if (c.faults == "") != (faults == "") || !strings.Contains(faults, c.faults) {
				t.Errorf("faults %q", faults)
			}
			if counted := onlyCounts(got); !reflect.DeepEqual(counted, onlyCounts(c.want)) {
				t.Errorf("counted %+v", counted)
			}
		})
	}
}

// onlyCounts clears the fields that are the same in all cases.
func onlyCounts(a account) account {
	a.Sent, a.AckP50, a.AckP99, a.Unavailable, a.Late, a.waits, a.faults, a.FailedBy = 0, 0, 0, 0, 0, nil, nil, nil
	if len(a.TwiceBecause) == 0 {
		a.TwiceBecause = nil
	}
	if len(a.HooksBecause) == 0 {
		a.HooksBecause = nil
	}
	return a
}

func TestDisturbanceExplainsOnlyItsInterval(t *testing.T) {
	d := disturbance{Place: "n1", From: at(10), Until: at(20)}
	for _, c := range []struct {
		from, to float64
		want     bool
	}{
		{0, 5, false}, {0, 11, true}, {12, 15, true}, {30, 31, true}, {36, 40, false},
	} {
		if got := d.explains(at(c.from), at(c.to), "n1", "n2"); got != c.want {
			t.Errorf("from second %v to %v: %v", c.from, c.to, got)
		}
	}
	if d.explains(at(12), at(15), "n2", "n3") {
		t.Error("the disturbance explains a duplicate on other nodes")
	}
	if open := (disturbance{Place: "n1", From: at(10)}); !open.explains(at(1000), at(1001), "n1") {
		t.Error("a disturbance without an end has ended")
	}
}

func TestRunWithoutJobsFails(t *testing.T) {
	if a := newLedger().judge(nil); len(a.faults) != 1 || !strings.Contains(a.faults[0], "no job") {
		t.Errorf("faults %q", a.faults)
	}
}

func TestQuantile(t *testing.T) {
	list := []float64{1, 2, 3, 4}
	for part, want := range map[float64]float64{0: 1, 0.5: 3, 0.99: 4, 1: 4} {
		if got := quantile(list, part); got != want {
			t.Errorf("%v: %v", part, got)
		}
	}
	if quantile[float64](nil, 0.5) != 0 {
		t.Error("something of nothing")
	}
}

func TestConclude(t *testing.T) {
	calm := scenario{calm: true, maxAckWait: time.Second}
	for _, c := range []struct {
		name     string
		scenario scenario
		o        outcome
		noticed  time.Duration
		err      error
		want     string // empty: passes
	}{
		{"good", calm, outcome{}, 0, nil, ""},
		{"a failed call where none may be", calm, outcome{FailedCalls: 1}, 0, nil, "1 client requests failed"},
		{"a failed call where some may be", scenario{maxAckWait: time.Second}, outcome{FailedCalls: 1}, 0, nil, ""},
		{"too long", calm, outcome{Unavailable: 1001}, 0, nil, "retry for 1001 ms"},
		{"noticed late", calm, outcome{Provider: "gossip"}, 6 * time.Second, nil, "seen for 6000 ms"},
		{"noticed in time by heartbeats", calm, outcome{Provider: "valkey"}, 6 * time.Second, nil, ""},
		{"on a machine that is too busy", calm, outcome{FailedCalls: 1, Late: 1001}, 0, nil, "ran 1001 ms late"},
		{"late and yet good", calm, outcome{Late: 1001}, 0, nil, ""},
		{"not played", calm, outcome{}, 0, errScenariosFailed, errScenariosFailed.Error()},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := conclude(c.scenario, c.o, c.noticed, c.err)
			if o.Passed != (c.want == "") || !strings.Contains(strings.Join(o.Faults, "\n"), c.want) {
				t.Errorf("passed %v, faults %q", o.Passed, o.Faults)
			}
		})
	}
}

func TestDescribeLongWaits(t *testing.T) {
	waits := []wait{
		{"job-0", "n1", 0, 999}, {"job-1", "n2", 1500 * time.Millisecond, 1001}, {"job-2", "n1", 2 * time.Second, 3}, {"job-3", "n2", 3 * time.Second, 2000},
	}
	if got, want := describeLongWaits(waits, 1000), "; longer than that: 2, from job-1 at 1.5 s to job-3 at 3.0 s, by owner map[n2:2]"; got != want {
		t.Errorf("%q", got)
	}
	if got := describeLongWaits(waits, 2000); got != "" {
		t.Errorf("%q", got)
	}
}
