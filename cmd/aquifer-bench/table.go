package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// table is a text table with a header row.
type table struct {
	head []string
	rows [][]string
}

func (t *table) add(cells ...string) { t.rows = append(t.rows, cells) }

func (t *table) write(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, strings.Join(t.head, "\t"))
	for _, row := range t.rows {
		fmt.Fprintln(tw, strings.Join(row, "\t"))
	}
	return tw.Flush() // also reports earlier write errors
}

func writeSummaries(w io.Writer, list []summary) error {
	figures := table{head: []string{
		"contender", "jobs/s", "(min-max)", "CPU s/1000", "peak RSS MB", "goroutines", "harness µs/job",
	}}
	faults := table{head: []string{
		"contender", "accepted", "refused", "unsent", "lost", "duplicate webhooks", "repeated calls", "altered", "failed",
	}}
	latency := table{head: []string{"contender", "stage", "p50 ms", "p90 ms", "p99 ms", "max ms"}}
	for _, s := range list {
		figures.add(s.Contender,
			fmt.Sprintf("%.0f", s.JobsPerSecond.Median), fmt.Sprintf("%.0f-%.0f", s.JobsPerSecond.Min, s.JobsPerSecond.Max),
			fmt.Sprintf("%.3f", s.CPUSeconds.Median), megabytes(s.PeakRSS.Median), fmt.Sprintf("%.0f", s.Goroutines.Median),
			fmt.Sprintf("%.0f", s.HarnessMicros.Median))
		t := s.Tally
		faults.add(s.Contender, fmt.Sprint(t.Accepted), fmt.Sprint(t.Refused), fmt.Sprint(t.Unsent), fmt.Sprint(t.Lost),
			fmt.Sprint(t.DuplicateWebhooks), fmt.Sprint(t.RepeatedCalls), fmt.Sprint(t.Altered), fmt.Sprint(t.Failed))
		for _, stage := range []struct {
			name string
			q    quantiles
		}{
			{"accept", s.Accept}, {"accept to dispatch", s.Dispatch},
			{"dispatch to webhook", s.Webhook}, {"end to end", s.EndToEnd},
		} {
			latency.add(s.Contender, stage.name, millis(stage.q.P50), millis(stage.q.P90), millis(stage.q.P99), millis(stage.q.Max))
		}
	}
	return writeTables(w, figures, ratiosTable(list), latency, faults)
}

// ratiosTable lists the ratio of each contender's throughput to each other's.
func ratiosTable(list []summary) table {
	t := table{head: []string{"jobs/s of"}}
	for _, s := range list {
		t.head = append(t.head, "to "+s.Contender)
		row := []string{s.Contender}
		for _, other := range list {
			cell := "-"
			if other.Contender != s.Contender {
				cell = s.Ratios[other.Contender].withRange()
			}
			row = append(row, cell)
		}
		t.add(row...)
	}
	return t
}

// writeTables writes each table that has rows, after an empty line.
func writeTables(w io.Writer, tables ...table) error {
	for _, t := range tables {
		if len(t.rows) == 0 {
			continue
		}
		fmt.Fprintln(w)
		if err := t.write(w); err != nil {
			return err
		}
	}
	return nil
}

func megabytes(n float64) string { return fmt.Sprintf("%.0f", n/1e6) }

func millis(ms float64) string { return fmt.Sprintf("%.2f", ms) }

func writeIndented(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}
