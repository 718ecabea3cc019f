package main

import (
	"strings"
	"testing"
	"time"
)

func TestReplicationVerdict(t *testing.T) {
	id, other := made(0), made(5)
	run := func(node endpoint, second float64) event {
		return event{At: at(second), Node: node, Job: id, Executed: true}
	}
	done := func(node endpoint, second float64) event {
		return event{At: at(second), Node: node, Job: id, Status: "completed"}
	}
	during := func(what string, from, until float64) []disturbance {
		return []disturbance{{What: what, Place: "n1", From: at(from), Until: at(until)}}
	}
	copied, local, once := []event{{Job: id, Replicated: true}}, []event{{Job: id}}, []event{done("n2", 9)}
	twoJobs := entry{Receipts: append(copied, event{Job: other}), Hooks: append(once, event{Job: other})}
	cancelled := entry{Receipts: copied, Hooks: once, Cancelled: at(1), Calls: []event{run("n2", 8)}}
	for name, c := range map[string]struct {
		entry
		disturbed []disturbance
		fault     string // the start of the only fault
	}{
		"done":                     {entry{Receipts: copied, Hooks: once}, nil, ""},
		"lost with a copy":         {entry{Receipts: copied}, during(caseNotCopied, 0, 5), "lost"},
		"lost without Valkey":      {entry{Receipts: local}, during(caseNotCopied, 0, 5), ""},
		"lost although Valkey ran": {entry{Receipts: local}, during(caseDied, 0, 0), "lost"},
		"second job lost":          {entry{Receipts: twoJobs.Receipts, Hooks: once}, during(caseKeyAgain, 4, 6), "lost"},
		"demand ignored":           {entry{Key: demandSuffix, Receipts: local, Hooks: once}, nil, "acknowledged without"},
		"in flight":                {entry{Receipts: copied, Hooks: once, Calls: []event{run("n1", 2), run("n2", 8)}}, during(caseDied, 2, 2), ""},
		"long before the death":    {entry{Receipts: copied, Hooks: once, Calls: []event{run("n1", 2), run("n2", 8)}}, during(caseDied, 4, 4), "executed twice"},
		"repeated before a death":  {entry{Receipts: copied, Hooks: once, Calls: []event{run("n2", 2), run("n1", 8)}}, during(caseDied, 8, 8), "executed twice"},
		"cut off":                  {entry{Receipts: copied, Hooks: []event{done("n2", 2), done("n1", 8)}}, during(caseCutOff, 1, 8), ""},
		"taken over while running": {entry{Receipts: copied, Hooks: []event{done("n2", 2), done("n1", 3)}}, during(caseNotCopied, 1, 8), "webhook twice"},
		"long after the cut":       {entry{Receipts: copied, Hooks: []event{done("n2", 2), done("n1", 8)}}, during(caseCutOff, 1, 6), "webhook twice"},
		"key again without Valkey": {twoJobs, during(caseKeyAgain, 4, 6), ""},
		"key again after a death":  {twoJobs, during(caseDied, 5, 5), "two jobs"},
		"early":                    {entry{Key: delayedSuffix, Receipts: copied, Hooks: once, Calls: []event{run("n1", 2)}}, nil, "sent before"},
		"another body":             {entry{Receipts: copied, Hooks: once, Calls: []event{{Job: id, Damaged: true}}}, nil, "sent with another body"},
		"cancellation not copied":  {cancelled, during(caseDied, 1, 1), ""},
		"cancellation forgotten":   {cancelled, during(caseDied, 4, 4), "sent after"},
	} {
		c.Sent, c.Job = at(0), id
		a := account{TwiceBecause: map[string]int{}, HooksBecause: map[string]int{}}
		a.judgeReplicated(&c.entry, c.disturbed)
		if len(a.faults) != min(len(c.fault), 1) || c.fault != "" && !strings.HasPrefix(a.faults[0], c.fault) {
			t.Errorf("%s: faults %q, want %q", name, a.faults, c.fault)
		}
	}
}

func TestDelayCountsFromTheMillisecondOfTheSubmission(t *testing.T) {
	id, start := made(0), at(0)
	due := start.Add(jobDelay)
	for called, faults := range map[time.Time]int{due: 0, due.Add(-time.Microsecond): 1} {
		e := entry{
			Key: delayedSuffix, Sent: start.Add(900 * time.Microsecond),
			Receipts: []event{{Job: id, Replicated: true}},
			Calls:    []event{{At: called, Job: id}},
			Hooks:    []event{{At: due, Job: id, Status: "completed"}},
		}
		a := account{TwiceBecause: map[string]int{}, HooksBecause: map[string]int{}}
		a.judgeReplicated(&e, nil)
		if len(a.faults) != faults {
			t.Errorf("called after %v: faults %q, want %d", called.Sub(start), a.faults, faults)
		}
	}
}

func TestFiftySeedsCoverEachFaultWithEachProviderAndStore(t *testing.T) {
	seen := make(map[[2]string]bool)
	for seed := range uint64(50) {
		r := seededRound(seed + 1)
		store, faults, _ := strings.Cut(r.about, ": ")
		first, _, _ := strings.Cut(faults, ",")
		seen[[2]string{first, store}], seen[[2]string{first, r.provider}] = true, true
	}
	if want := len(replicationFaults()) * (2 + len(providers())); len(seen) != want {
		t.Errorf("%d combinations, want %d", len(seen), want)
	}
}

func TestRefillMustBeCompleteAndLinear(t *testing.T) {
	small := refill{Jobs: 10, Returned: 10, CPU: 1, PeakMB: 1}
	for r, ok := range map[refill]bool{
		{Jobs: 100, Returned: 100, CPU: 12, PeakMB: 3}: true,
		{Jobs: 100, Returned: 99, CPU: 12, PeakMB: 3}:  false,
		{Jobs: 100, Returned: 100, CPU: 30, PeakMB: 3}: false,
		{Jobs: 100, Returned: 100, CPU: 9, PeakMB: 30}: false,
	} {
		if err := r.check(small); (err == nil) != ok {
			t.Errorf("%+v: %v", r, err)
		}
	}
}
