package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"
)

// writeFailover prints, for each phase and region of entry, where the requests were served and how long they took.
func writeFailover(w io.Writer, records []proxyRecord) {
	fmt.Fprintln(w, "| Phase | Entered | Requests | Served in ord | iad | ams | p50 ms | p99 ms | Got an error first |")
	fmt.Fprintln(w, "|---|---|--:|--:|--:|--:|--:|--:|--:|")
	for _, phase := range []string{phaseHealthy, phaseTargetDown, phaseCutOff, phaseHealed} {
		for _, region := range allRegions() {
			var took []time.Duration
			served, failed := make(map[endpoint]int), 0
			for _, r := range records {
				if r.phase == phase && r.entered == region {
					took = append(took, r.took)
					served[r.servedBy]++
					failed += min(len(r.errors), 1)
				}
			}
			if len(took) == 0 {
				continue
			}
			slices.Sort(took)
			fmt.Fprintf(w, "| %s | %s | %d | %d | %d | %d | %d | %d | %d |\n", phase, region, len(took), served[ord], served[iad], served[ams],
				quantile(took, 0.5).Milliseconds(), quantile(took, 0.99).Milliseconds(), failed)
		}
	}
	lost, twice := 0, make(map[string]int)
	for _, r := range records {
		if !r.hasResult {
			lost++
		}
		if r.executions > 1 {
			twice[r.method]++
		}
	}
	fmt.Fprintf(w, "\n%d requests, %d without a result. Executed more than once: %d POST, %d GET.\n\n",
		len(records), lost, twice[http.MethodPost], twice[http.MethodGet])
}

// checkFailover returns the first faults. The only error that a client may see is the 504 of a POST that was on its way
// to the region that was cut off: sending that POST elsewhere could execute it twice.
func checkFailover(records []proxyRecord) error {
	var faults []error
	for _, r := range records {
		heldByCut := r.method == http.MethodPost && r.servedBy == iad && r.entered != iad && r.phase != phaseHealthy &&
			!slices.ContainsFunc(r.errors, func(status int) bool { return status != http.StatusGatewayTimeout })
		switch {
		case !r.hasResult || r.executions == 0:
			faults = append(faults, fmt.Errorf("%s %s got no result; errors %v", r.method, r.key, r.errors))
		case r.method == http.MethodPost && r.executions > 1:
			faults = append(faults, fmt.Errorf("POST %s was executed %d times", r.key, r.executions))
		case len(r.errors) > 0 && !heldByCut:
			faults = append(faults, fmt.Errorf("%s %s got the errors %v in phase %q", r.method, r.key, r.errors, r.phase))
		}
	}
	return errors.Join(faults[:min(len(faults), maxFaults)]...)
}

const (
	// minNearest is the share of redirected requests that must go to the nearest healthy region.
	minNearest = 0.95
	// noticeWithin is the time after a cut from which requests must not wait for the lost region.
	noticeWithin = 3 * time.Second
	// undelayed is less than the shortest wait for a silent node.
	undelayed = time.Second
)

// nearestShare counts the requests with one of the methods that ord redirected while iad was healthy, and those that iad served.
func nearestShare(records []proxyRecord, methods ...string) (nearest, all int) {
	for _, r := range records {
		if r.phase != phaseTargetDown || r.entered != ord || !slices.Contains(methods, r.method) {
			continue
		}
		all++
		if r.servedBy == iad {
			nearest++
		}
	}
	return nearest, all
}

// reportNearest prints and checks where the requests went that are to try the nearest region first.
func reportNearest(w io.Writer, records []proxyRecord, methods ...string) error {
	nearest, all := nearestShare(records, methods...)
	fmt.Fprintf(w, "%d of %d redirected requests %v went to the nearest region.\n\n", nearest, all, methods)
	if all == 0 || float64(nearest) < minNearest*float64(all) {
		return fmt.Errorf("only %d of %d requests %v went to the nearest region", nearest, all, methods)
	}
	return nil
}

// reportCutOff prints and checks the slowest request that started noticeWithin after the cut or later.
func reportCutOff(w io.Writer, records []proxyRecord) error {
	var slowest time.Duration
	for _, r := range records {
		if r.phase == phaseCutOff && r.entered == ord && r.intoPhase >= noticeWithin {
			slowest = max(slowest, r.took)
		}
	}
	fmt.Fprintf(w, "From %v after the cut, the slowest request into ord took %d ms.\n\n", noticeWithin, slowest.Milliseconds())
	if slowest >= undelayed {
		return fmt.Errorf("a request that started at least %v after the cut took %v", noticeWithin, slowest)
	}
	return nil
}

func writeSameKey(w io.Writer, results []sameKeyResult) {
	fmt.Fprintln(w, "| One key | Shared claims | Clients | Acknowledged | Got an error first | Executions |")
	fmt.Fprintln(w, "|---|---|--:|--:|--:|--:|")
	for _, r := range results {
		shared := "no"
		if r.sharedClaims {
			shared = "yes"
		}
		fmt.Fprintf(w, "| %s | %s | %d | %d | %d | %d |\n", r.situation, shared, r.clients, r.acked, r.repeated, r.executions)
	}
}

// checkSameKey requires one execution with shared claims, and at most one per region without.
func checkSameKey(results []sameKeyResult) (err error) {
	for _, r := range results {
		most := len(allRegions())
		if r.sharedClaims {
			most = 1
		}
		if r.acked != r.clients || r.executions < 1 || r.executions > most {
			err = errors.Join(err, fmt.Errorf("one key, %s, shared claims %v: %d of %d clients acknowledged, %d executions",
				r.situation, r.sharedClaims, r.acked, r.clients, r.executions))
		}
	}
	return err
}
