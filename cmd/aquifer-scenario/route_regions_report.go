package main

import (
	"fmt"
	"io"
	"slices"
	"time"
)

// writeRouteRuns prints, for each run and region of entry, where the calls were served and when their text began.
func writeRouteRuns(w io.Writer, with, alone *routeRun) {
	fmt.Fprintf(w, "### %s\n\n", with.title)
	fmt.Fprintln(w, "| Regions entry | Entered | Calls | Served in ord | iad | ams | Failed | Unfinished | First token p50 ms | p95 ms |")
	fmt.Fprintln(w, "|---|---|--:|--:|--:|--:|--:|--:|--:|--:|")
	for _, run := range []*routeRun{with, alone} {
		for _, region := range allRegions() {
			calls := run.selectCalls(func(c sdkCall) bool { return c.entered == region })
			served, failed, unfinished := make(map[endpoint]int), 0, 0
			for _, c := range calls {
				switch {
				case c.succeeded():
					served[c.region()]++
				case c.Finished:
					failed++
				default:
					unfinished++
				}
			}
			fmt.Fprintf(w, "| %s | %s | %d | %d | %d | %d | %d | %d | %d | %d |\n", map[bool]string{true: "yes", false: "no"}[run.entry], region,
				len(calls), served[ord], served[iad], served[ams], failed, unfinished,
				firstToken(calls, 0.5).Milliseconds(), firstToken(calls, 0.95).Milliseconds())
		}
	}
	fmt.Fprintln(w)
}

func (r *routeRun) selectCalls(keep func(sdkCall) bool) []sdkCall {
	return slices.DeleteFunc(slices.Clone(r.calls), func(c sdkCall) bool { return !keep(c) })
}

// firstToken returns a quantile of the time to the first token, of the calls that got one.
func firstToken(calls []sdkCall, part float64) time.Duration {
	var took []time.Duration
	for _, c := range calls {
		if c.FirstToken > 0 {
			took = append(took, time.Duration(c.FirstToken*float64(time.Second)))
		}
	}
	slices.Sort(took)
	return quantile(took, part)
}

// meanFirstToken returns the mean time to the first token, of the calls that got one.
func meanFirstToken(calls []sdkCall) time.Duration {
	var sum, count float64
	for _, c := range calls {
		if c.FirstToken > 0 {
			sum, count = sum+c.FirstToken, count+1
		}
	}
	return time.Duration(sum / max(count, 1) * float64(time.Second))
}

// executions returns when any backend has started to execute a call.
func (r *routeRun) executions(c sdkCall) (times []time.Time) {
	for _, b := range r.backends {
		times = append(times, b.executions(c.Prompt)...)
	}
	return times
}

// use returns the calls that the backends have started after warmUp, as a part of their summed capacity.
func (r *routeRun) use() float64 {
	var started float64
	for _, c := range r.calls {
		for _, at := range r.executions(c) {
			if since := at.Sub(r.started); since >= warmUp && since < r.length {
				started++
			}
		}
	}
	return started / (float64(len(r.backends)) * regionCapacity * (r.length - warmUp).Seconds())
}

func (r *routeRun) checkExecutions() error {
	for _, c := range r.calls {
		if n := len(r.executions(c)); n > 1 {
			return fmt.Errorf("%s was executed %d times", c.Prompt, n)
		}
	}
	return nil
}

func checkSucceeded(calls []sdkCall) error {
	for _, c := range calls {
		if !c.succeeded() {
			return fmt.Errorf("%s got the text %q and the error %q", c.Prompt, c.Text, c.Error)
		}
	}
	return nil
}
