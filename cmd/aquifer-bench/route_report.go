package main

import (
	"fmt"
	"io"
)

type routeReport struct {
	Machine    machine        `json:"machine"`
	Peer       string         `json:"peer"` // the first
	Contenders []string       `json:"contenders"`
	HTTP2      bool           `json:"http2"`
	Workloads  []routeSummary `json:"workloads"`
	Checks     []check        `json:"checks"`
}

// routeSummary holds all rounds of one workload.
type routeSummary struct {
	routeWorkload
	Contenders map[string]routeFigures `json:"contenders"`
	Ratio      spread                  `json:"ratio,omitzero"` // the NodeRatio of the first peer
}

// withFirstPeer also lists the figures of one contender as "peer", where programs that know only one peer read them.
func (s routeSummary) withFirstPeer(name string) routeSummary {
	if f, ran := s.Contenders[name]; ran {
		s.Contenders["peer"], s.Ratio = f, f.NodeRatio
	}
	return s
}

// routeFigures are one contender's figures. They count calls, or the events of streams.
type routeFigures struct {
	Rate      spread `json:"per_second"`
	CPUMicros spread `json:"cpu_us_each,omitzero"`
	PeakRSS   spread `json:"peak_rss,omitzero"`
	RSSEach   spread `json:"added_rss_each,omitzero"` // for each stream, or else for each API key
	P50       spread `json:"p50_ms"`
	P99       spread `json:"p99_ms"`
	AddedP50  spread `json:"added_p50_ms,omitzero"` // over the direct run of the same round
	AddedP99  spread `json:"added_p99_ms,omitzero"`
	AloneP50  spread `json:"one_caller_p50_ms,omitzero"`
	// NodeRatio compares the node with this contender, round by round: calls a second, or for streams, events per CPU second.
	NodeRatio spread `json:"node_ratio,omitzero"`
	// NodeCPURatio is the node's CPU time to this contender's, round by round.
	NodeCPURatio spread `json:"node_cpu_ratio,omitzero"`
}

func summarizeRoute(w routeWorkload, samples map[string][]routeSample) routeSummary {
	sum := routeSummary{routeWorkload: w, Contenders: map[string]routeFigures{}}
	// against returns the spread of a figure that compares the samples of two contenders in each round that has both.
	against := func(who, other string, figure func(s, other routeSample) float64) spread {
		values := make([]float64, min(len(samples[who]), len(samples[other])))
		for round := range values {
			values[round] = figure(samples[who][round], samples[other][round])
		}
		return spreadOf(values)
	}
	units := w.Keys
	if w.Streams > 0 {
		units = w.Streams
	}
	for who := range samples {
		of := func(figure func(routeSample) float64) spread {
			return against(who, who, func(s, _ routeSample) float64 { return figure(s) })
		}
		sum.Contenders[who] = routeFigures{
			Rate:         of(func(s routeSample) float64 { return s.rate }),
			CPUMicros:    of(func(s routeSample) float64 { return s.cpuMicros }),
			PeakRSS:      of(func(s routeSample) float64 { return s.peakRSS }),
			RSSEach:      of(func(s routeSample) float64 { return s.addedRSS / float64(units) }),
			P50:          of(func(s routeSample) float64 { return s.latency.P50 }),
			P99:          of(func(s routeSample) float64 { return s.latency.P99 }),
			AddedP50:     against(who, contenderDirect, func(s, direct routeSample) float64 { return s.latency.P50 - direct.latency.P50 }),
			AddedP99:     against(who, contenderDirect, func(s, direct routeSample) float64 { return s.latency.P99 - direct.latency.P99 }),
			AloneP50:     of(func(s routeSample) float64 { return s.alone.P50 }),
			NodeRatio:    against(contenderNode, who, w.ratio),
			NodeCPURatio: against(contenderNode, who, func(node, s routeSample) float64 { return quotient(node.cpuMicros, s.cpuMicros) }),
		}
	}
	return sum
}

// ratio is above 1 if the node does better than the peer.
func (w routeWorkload) ratio(node, peer routeSample) float64 {
	if w.Streams > 0 {
		return quotient(peer.cpuMicros, node.cpuMicros)
	}
	return quotient(node.rate, peer.rate)
}

// quotient returns a/b, or 0 if b is 0. A very short run can end before a response arrives or the CPU time ticks.
func quotient(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

// peerChecks compares the node's ratios to its peers with their goals.
func peerChecks(list []routeSummary) (checks []check) {
	for _, s := range list {
		var peer, figure string
		var goal float64
		switch {
		case s.Web:
			if ratio := s.Contenders[caddy].NodeCPURatio.Median; ratio > 0 && s.BodyKB >= 30 {
				checks = append(checks, atMost(s.String(), "CPU time to Caddy's", ratio, 1.5))
			}
			continue
		case s.Streams > 0:
			peer, figure, goal = haproxy, "events per CPU second to HAProxy's", 0.5
		case s.BodyKB == 1:
			peer, figure, goal = vllmRouter, "calls/s to vllm-router's", 1.05
		case s.BodyKB == 100:
			peer, figure, goal = haproxy, "calls/s to HAProxy's", 0.4
		}
		if ratio := s.Contenders[peer].NodeRatio.Median; ratio > 0 {
			checks = append(checks, atLeast(s.String(), figure, ratio, goal))
		}
	}
	return checks
}

// scaleChecks compares the node's costs in pairs of workloads, of which the second is ten times as large.
func scaleChecks(list []routeSummary) (checks []check) {
	const goal = 1.2
	for i := 0; i < len(list); i += 2 {
		name, small, large := list[i+1].String(), list[i].Contenders[contenderNode], list[i+1].Contenders[contenderNode]
		cpu, memory := "CPU per call", "RSS per key"
		if list[i].Streams > 0 {
			cpu, memory = "CPU per event", "RSS per stream"
		}
		checks = append(checks,
			atMost(name, cpu+" to that of a tenth", quotient(large.CPUMicros.Median, small.CPUMicros.Median), goal),
			atMost(name, memory+" to that of a tenth", quotient(large.RSSEach.Median, small.RSSEach.Median), goal))
	}
	return checks
}

func (r routeReport) write(w io.Writer) error {
	calls := table{head: []string{
		"workload", "contender", "calls/s", "CPU µs/call", "peak RSS MB", "KB/key", "p50 ms", "p99 ms", "node to it", "one caller's p50 ms",
	}}
	streams := table{head: []string{
		"workload", "contender", "events/s", "CPU µs/event", "peak RSS MB", "KB/stream", "p50 ms", "p99 ms", "node to it, events/CPU s",
	}}
	for _, s := range r.Workloads {
		t := &calls
		if s.Streams > 0 {
			t = &streams
		}
		for _, who := range r.Contenders {
			t.add(s.row(who)...)
		}
	}
	goals := checksTable("workload", r.Checks)
	protocol := "HTTP/1.1"
	if r.HTTP2 {
		protocol = "TLS and HTTP/2"
	}
	fmt.Fprintf(w, "%s\ntarget: %s\n", r.Machine, protocol)
	return writeTables(w, calls, streams, goals)
}

// row returns a contender's medians. Latencies with a sign are relative to the direct run.
func (s routeSummary) row(who string) []string {
	f := s.Contenders[who]
	cpu, peak, each, ratio := "-", "-", "-", "-"
	p50, p99 := millis(f.P50.Median), millis(f.P99.Median)
	if who != contenderDirect {
		cpu, peak = fmt.Sprintf("%.1f", f.CPUMicros.Median), megabytes(f.PeakRSS.Median)
		if s.Streams > 0 || s.Keys > 1 {
			each = fmt.Sprintf("%.1f", f.RSSEach.Median/1000)
		}
		if _, ran := s.Contenders[contenderDirect]; ran {
			p50, p99 = fmt.Sprintf("%+.2f", f.AddedP50.Median), fmt.Sprintf("%+.2f", f.AddedP99.Median)
		}
	}
	if who != contenderNode && f.NodeRatio.Median > 0 {
		ratio = f.NodeRatio.withRange()
	}
	row := []string{s.String(), who, fmt.Sprintf("%.0f", f.Rate.Median), cpu, peak, each, p50, p99, ratio}
	if s.Streams == 0 {
		row = append(row, millis(f.AloneP50.Median))
	}
	return row
}
