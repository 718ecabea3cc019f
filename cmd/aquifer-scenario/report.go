package main

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

// outcome is the result of one scenario with one provider. It is printed as a line of JSON.
type outcome struct {
	Scenario   string  `json:"scenario"`
	Plan       string  `json:"plan,omitempty"` // the store and the faults that a seed chose
	Provider   string  `json:"provider"`
	Durability string  `json:"durability"`
	Passed     bool    `json:"passed"`
	Seconds    float64 `json:"seconds"`
	account
	// NoticedMS is the longest time that the other nodes took to detect a killed node. It is 0 if no node was killed or the provider
	// is static.
	NoticedMS int64    `json:"death_noticed_ms,omitempty"`
	Faults    []string `json:"faults,omitempty"` // the reasons why the scenario failed
}

// noticeAtMost returns the time within which a provider must detect a dead node.
func noticeAtMost(provider string) time.Duration {
	if provider == "valkey" {
		return instanceTTL + time.Second // plus one heartbeat of the observing nodes
	}
	return 5 * time.Second
}

// lateAtMost is the lag of this program, in ms, above which a failure is flagged as unreliable. All connections pass through this
// program. When it stalls, timeouts fire for reasons unrelated to the scenario.
const lateAtMost = 1000

// maxFaults limits how many failures a report lists.
const maxFaults = 20

// waitedForDeadClaims reports whether the few waits above a limit, in ms, are those of keys that a killed node had just claimed.
// With shared idempotency, such a claim blocks its key for 30 s.
func (o *outcome) waitedForDeadClaims(limit float64) bool {
	const maxKeys, maxWaitMS = 3, 35_000
	long := 0
	for _, w := range o.waits {
		if w.ms > limit {
			long++
		}
	}
	return o.FailedBy["503 another node is accepting this key"] > 0 && long <= maxKeys && o.Unavailable <= maxWaitMS
}

// conclude checks the figures against the scenario's limits and sets Passed and Faults.
func conclude(s scenario, o outcome, noticed time.Duration, err error) outcome {
	o.NoticedMS = noticed.Milliseconds()
	if limit := noticeAtMost(o.Provider); noticed > limit {
		o.fault("a dead node was seen for %d ms, the limit is %d", o.NoticedMS, limit.Milliseconds())
	}
	if s.calm && o.FailedCalls > 0 {
		o.fault("%d client requests failed, expected none: %v", o.FailedCalls, o.FailedBy)
	}
	if limit := s.maxAckWait.Seconds() * 1000; o.Unavailable > limit && !o.waitedForDeadClaims(limit) {
		o.fault("a client had to retry for %.0f ms, the limit is %.0f%s", o.Unavailable, limit, describeLongWaits(o.waits, limit))
	}
	o.Faults = o.faults
	if more := len(o.Faults) - maxFaults; more > 0 {
		o.Faults = append(o.Faults[:maxFaults:maxFaults], fmt.Sprintf("and %d more", more))
	}
	// These two may explain the others, so they are never cut off.
	if err != nil {
		o.Faults = append(o.Faults, err.Error())
	}
	if len(o.Faults) > 0 && o.Late > lateAtMost {
		o.Faults = append(o.Faults, fmt.Sprintf("this program itself ran %.0f ms late: the machine is too busy for a reliable result", o.Late))
	}
	o.Passed = len(o.Faults) == 0
	return o
}

// describeLongWaits summarizes the jobs whose acknowledgement took longer than limit ms: how many, when, and on which owners.
func describeLongWaits(waits []wait, limit float64) string {
	waits = slices.DeleteFunc(slices.Clone(waits), func(w wait) bool { return w.ms <= limit })
	if len(waits) == 0 {
		return ""
	}
	owners := make(map[endpoint]int)
	for _, w := range waits {
		owners[w.owner]++
	}
	first, last := waits[0], waits[len(waits)-1]
	return fmt.Sprintf("; longer than that: %d, from %s at %.1f s to %s at %.1f s, by owner %v",
		len(waits), first.key, first.at.Seconds(), last.key, last.at.Seconds(), owners)
}

// writeTable prints the outcomes as a table.
func writeTable(to io.Writer, list []outcome) error {
	tw := tabwriter.NewWriter(to, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, strings.Join([]string{
		"scenario", "provider", "verdict", "accepted", "completed", "lost", "with volume", "twice", "webhooks twice",
		"failed calls", "p50 ms", "p99 ms", "longest ms", "noticed ms", "late ms",
	}, "\t"))
	for _, o := range list {
		verdict := "ok"
		if o.Unfinished {
			verdict = "UNFINISHED"
		} else if !o.Passed {
			verdict = "FAILED"
		}
		cells := []string{o.Scenario, o.Provider, verdict}
		for _, n := range []int{o.Accepted, o.Completed, o.Lost, o.LostWithVolume, o.ExecutedTwice, o.HooksTwice, o.FailedCalls} {
			cells = append(cells, strconv.Itoa(n))
		}
		for _, ms := range []float64{o.AckP50, o.AckP99, o.Unavailable} {
			cells = append(cells, fmt.Sprintf("%.0f", ms))
		}
		cells = append(cells, strconv.FormatInt(o.NoticedMS, 10), fmt.Sprintf("%.0f", o.Late))
		fmt.Fprintln(tw, strings.Join(cells, "\t"))
	}
	if err := tw.Flush(); err != nil {
		return err
	}
	for _, o := range list {
		for _, f := range slices.Concat(o.Observed, o.Faults) {
			fmt.Fprintf(to, "%s with %s: %s\n", o.Scenario, o.Provider, f)
		}
	}
	return nil
}
