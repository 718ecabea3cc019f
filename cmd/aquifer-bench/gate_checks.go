package main

import "slices"

// checks compares the measured figures with their goals, and omits those that were not measured. Every goal is a ratio within the
// run, because absolute figures depend on the machine.
func checks(rep gateReport) []check {
	var list []check
	for _, goal := range []struct {
		series                 []summary
		mode, baseline, figure string
		least                  float64
	}{
		{rep.Closed, nodeDefault, jetStreamSync, "jobs/s to those of JetStream with sync_interval: always", 2},
		{rep.Closed, nodeFlush, jetStreamName, "jobs/s to the JetStream peer's", 1},
		{rep.Closed, nodeDefault, relayName, "jobs/s to the relay's", 0.95},
		{rep.HTTP2, nodeDefault, relayName, "jobs/s to the relay's, with HTTP/2", 0.85},
		{rep.Closed, nodeDefault, nodeFlush, "jobs/s to the flush mode's", 0.8},
		{rep.Three, threeNodes, threeJetStreams, "jobs/s to those of three JetStream replicas that sync", 2},
	} {
		if ratio, ran := findSummary(goal.series, goal.mode).Ratios[goal.baseline]; ran {
			list = append(list, atLeast(goal.mode, goal.figure, ratio.Median, goal.least))
		}
	}
	usual, long := findSummary(rep.Closed, nodeDefault), findSummary(rep.Closed, nodeLong)
	if ratio, ran := usual.Ratios[nodeLong]; ran {
		list = append(list,
			atMost(nodeDefault, "time per job at ten times the jobs", ratio.Median, 1.2),
			atMost(nodeDefault, "peak RSS per job at ten times the jobs", long.PeakRSS.Median/longFactor/usual.PeakRSS.Median, 1.2))
	}
	if uncopied := findSummary(rep.Three, threeUncopied).CPUSeconds.Median; uncopied > 0 {
		copied := findSummary(rep.Three, threeNodes).CPUSeconds.Median
		list = append(list, atMost(threeNodes, "CPU time per job to that without copies", copied/uncopied, 1.35))
	}
	// Lost and duplicated jobs fail the run. Rejected jobs do not, but they distort its figures.
	var rejected int
	for _, s := range slices.Concat(rep.Closed, rep.HTTP2, rep.Three, rep.Open) {
		rejected += s.Tally.Refused
	}
	return append(list, atMost("all", "refused", float64(rejected), 0))
}

// findSummary returns the zero summary if the contender did not run.
func findSummary(list []summary, name string) summary {
	for _, s := range list {
		if s.Contender == name {
			return s
		}
	}
	return summary{}
}
