package main

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

func TestVerdicts(t *testing.T) {
	const s = time.Second
	fits, exceeds := []time.Duration{0, 0}, []time.Duration{0, 19 * s}
	noCredit := &rejection{want: []string{"no credit"}}
	for _, c := range []struct {
		routed    outcome
		rejection *rejection
		want      string
		timed     bool // whether the short run ignores the fault
	}{
		{routed: outcome{starts: fits, successes: 2, lastSuccess: 1500 * time.Millisecond}},
		{routed: outcome{starts: exceeds, successes: 2, lastSuccess: 23 * s}},
		{routed: outcome{starts: []time.Duration{0, maxWait}, successes: 1, errors: []string{"429"}}},
		{routed: outcome{starts: fits, successes: 2, lastSuccess: 2 * s}, want: "slower than 1.6 s", timed: true},
		{routed: outcome{starts: exceeds, successes: 2, lastSuccess: 24 * s}, want: "slower than 23.0 s", timed: true},
		{routed: outcome{starts: exceeds, successes: 2, Counts: llmsim.Counts{Rejected: 1}}, want: "more 429s", timed: true},
		{routed: outcome{starts: exceeds, successes: 2, Counts: llmsim.Counts{Aborted: 1}}, want: "1 paid calls aborted"},
		{routed: outcome{starts: exceeds, successes: 1, errors: []string{"429"}}, want: `2 must succeed: "429"`},
		{routed: outcome{errors: []string{"no credit", "429"}}, rejection: noCredit, want: `error lacks "no credit": "429"`},
		{routed: outcome{errors: []string{"no credit"}, lastError: 16 * s}, rejection: noCredit, want: "an error took 16.0 s", timed: true},
	} {
		row := comparison{calls: 2, latency: s, rejection: c.rejection, direct: outcome{lastSuccess: s}, routed: c.routed}
		if got := strings.Join(row.faults(true), "; "); got != c.want {
			t.Errorf("%+v: got %q, want %q", c.routed, got, c.want)
		}
		if got, want := len(row.faults(false)) > 0, c.want != "" && !c.timed; got != want {
			t.Errorf("%+v: the short run fails: %t, want %t", c.routed, got, want)
		}
	}
}
