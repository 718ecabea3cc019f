package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
)

// summary aggregates one candidate's results over all rounds. Figures are medians of the rounds, and latency quantiles cover all jobs.
type summary struct {
	Contender     string            `json:"contender"`
	JobsPerSecond spread            `json:"jobs_per_second"`
	Ratio         spread            `json:"ratio_to_relay"` // throughput divided by the relay's in the same round; 0 without a relay
	Ratios        map[string]spread `json:"ratio_to"`       // the same for every contender, by name
	CPUSeconds    spread            `json:"cpu_seconds_per_1000_jobs"`
	HarnessMicros spread            `json:"harness_cpu_us_per_job"`
	PeakRSS       spread            `json:"peak_rss_bytes"`
	Goroutines    spread            `json:"goroutines"`    // at the end of the run; 0 if not reported
	AcceptP50     spread            `json:"accept_p50_ms"` // of the rounds
	AcceptP99     spread            `json:"accept_p99_ms"` // of the rounds
	Accept        quantiles         `json:"accept"`
	Dispatch      quantiles         `json:"accept_to_dispatch"`
	Webhook       quantiles         `json:"dispatch_to_webhook"`
	EndToEnd      quantiles         `json:"end_to_end"`
	Tally         tally             `json:"tally"` // the sum of all rounds
}

// spread is the median, minimum and maximum of a set of values.
type spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
}

// withRange formats the median and the range.
func (s spread) withRange() string { return fmt.Sprintf("%.2f (%.2f-%.2f)", s.Median, s.Min, s.Max) }

func spreadOf(values []float64) spread {
	if len(values) == 0 {
		return spread{}
	}
	return spread{Median: median(values), Min: slices.Min(values), Max: slices.Max(values)}
}

// runRounds runs the workload against each candidate once per round, so that a drift in machine speed affects all candidates equally.
// It prints each result to progress.
func (o nodeOptions) runRounds(ctx context.Context, candidates []candidate, w workload, rounds int, progress io.Writer) ([]result, error) {
	var all []result
	for round := range rounds {
		for _, who := range candidates {
			res, err := o.measure(ctx, who, w)
			if err != nil {
				return all, fmt.Errorf("round %d, %s: %w", round+1, who.name, err)
			}
			res.Round = round + 1
			all = append(all, res)
			fmt.Fprintf(progress, "round %d/%d  %-12s %8.0f jobs/s  %.3f CPU s/1000  %s\n",
				round+1, rounds, who.name, res.JobsPerSecond, res.CPUSeconds, res.Refusal)
		}
	}
	return all, nil
}

// summarize returns one summary per candidate, in the order in which they first ran. Every candidate must have run in every round.
func summarize(all []result) []summary {
	var names []string
	byName := map[string][]result{}
	for _, r := range all {
		if byName[r.Contender] == nil {
			names = append(names, r.Contender)
		}
		byName[r.Contender] = append(byName[r.Contender], r)
	}
	var list []summary
	for _, name := range names {
		s := summarizeOne(name, byName[name])
		for other, base := range byName {
			s.Ratios[other] = throughputRatio(byName[name], base)
		}
		s.Ratio = s.Ratios[relayName]
		list = append(list, s)
	}
	return list
}

// throughputRatio divides the throughput of each round by the baseline's in the same round.
func throughputRatio(rounds, base []result) spread {
	var ratios []float64
	for i, r := range rounds {
		if base[i].JobsPerSecond > 0 {
			ratios = append(ratios, r.JobsPerSecond/base[i].JobsPerSecond)
		}
	}
	return spreadOf(ratios)
}

func summarizeOne(name string, rounds []result) summary {
	pick := func(f func(result) float64) spread {
		var values []float64
		for _, r := range rounds {
			values = append(values, f(r))
		}
		return spreadOf(values)
	}
	s := summary{Contender: name, Ratios: map[string]spread{}}
	latency := newLatencies()
	for _, r := range rounds {
		latency.merge(r.latencies)
		s.Tally = s.Tally.plus(r.Tally)
	}
	s.JobsPerSecond = pick(func(r result) float64 { return r.JobsPerSecond })
	s.CPUSeconds = pick(func(r result) float64 { return r.CPUSeconds })
	s.HarnessMicros = pick(func(r result) float64 { return r.HarnessMicros })
	s.PeakRSS = pick(func(r result) float64 { return float64(r.PeakRSS) })
	s.Goroutines = pick(func(r result) float64 { return float64(r.Goroutines) })
	s.AcceptP50 = pick(func(r result) float64 { return r.Accept.P50 })
	s.AcceptP99 = pick(func(r result) float64 { return r.Accept.P99 })
	s.Accept, s.Dispatch = quantilesOf(latency.accept), quantilesOf(latency.dispatch)
	s.Webhook, s.EndToEnd = quantilesOf(latency.webhook), quantilesOf(latency.endToEnd)
	return s
}

func (t tally) plus(o tally) tally {
	return tally{
		Jobs: t.Jobs + o.Jobs, Accepted: t.Accepted + o.Accepted, Refused: t.Refused + o.Refused,
		Unsent: t.Unsent + o.Unsent, Retried: t.Retried + o.Retried, Lost: t.Lost + o.Lost,
		DuplicateWebhooks: t.DuplicateWebhooks + o.DuplicateWebhooks, RepeatedCalls: t.RepeatedCalls + o.RepeatedCalls,
		AfterCrash: t.AfterCrash + o.AfterCrash, Altered: t.Altered + o.Altered, Failed: t.Failed + o.Failed,
		Strangers: t.Strangers + o.Strangers,
	}
}

// errBroken reports a correctness failure, as opposed to a missed performance goal.
var errBroken = errors.New("a delivery guarantee was violated")

// verdict returns an error if jobs were lost, altered or duplicated, or if the dispatcher stalled. Slowness is not an error, because
// machines differ.
func (t tally) verdict(who string) error {
	if t.Lost+t.Unsent+t.DuplicateWebhooks+t.RepeatedCalls+t.Altered+t.Failed+t.Strangers == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s lost %d jobs, left %d unsent, sent %d duplicate webhooks, repeated %d calls, altered %d, failed %d, invented %d",
		errBroken, who, t.Lost, t.Unsent, t.DuplicateWebhooks, t.RepeatedCalls, t.Altered, t.Failed, t.Strangers)
}

func verdicts(list []summary) error {
	var errs []error
	for _, s := range list {
		errs = append(errs, s.Tally.verdict(s.Contender))
	}
	return errors.Join(errs...)
}
