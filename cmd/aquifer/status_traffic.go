package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// The status shows this many kinds of request, and clients of each sort. Its sentences are wrapped at statusWidth.
const statusKinds, statusClients, statusWidth = 6, 3, 110

// readTraffic returns a zero report if the token or the node's release does not provide one.
func readTraffic(ctx context.Context, node *client.Client) (client.TrafficReport, error) {
	report, err := node.Traffic(ctx)
	if isForbidden(err) || errors.Is(err, client.ErrForeign) {
		return report, nil
	}
	return report, err
}

// printTraffic prints the state of each busy route, and then what takes the time of the overloaded ones, or else of the busiest.
func printTraffic(b *strings.Builder, report client.TrafficReport) {
	if len(report.Routes) == 0 {
		return
	}
	busiest, overloaded := &report.Routes[0], false
	for i := range report.Routes {
		r := &report.Routes[i]
		b.WriteString(wrapWords(printable(r.Summary), statusWidth))
		if overloaded = overloaded || r.OverloadedSince != 0; r.Total.BackendSeconds > busiest.Total.BackendSeconds {
			busiest = r
		}
	}
	if len(report.MissingNodes) > 0 {
		fmt.Fprintf(b, "These figures lack the requests of %s.\n", printable(strings.Join(report.MissingNodes, ", ")))
	}
	for i := range report.Routes {
		if r := &report.Routes[i]; r.Total.Requests > 0 && (r.OverloadedSince != 0 || !overloaded && r == busiest) {
			printTopRows(b, r)
		}
	}
	b.WriteString("\n")
}

func printTopRows(b *strings.Builder, r *client.RouteTraffic) {
	w := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintf(w, "\nTOP\tAT %s IN 5 MINUTES\tBACKEND TIME\tDEMAND\tREQUESTS\tCOST\tWAIT\tGAVE UP\tREJECTED\n", printable(r.Name))
	percent := func(part, whole float64) float64 { return 100 * part / max(whole, 1e-9) }
	section := func(name string, rows []client.TrafficRow, most int) {
		for i := range rows[:min(len(rows), most)] {
			row := &rows[i]
			_, _ = fmt.Fprintf(w, "%s\t%s\t%.0f%%\t%.0f%%\t%d\t%s\t%s\t%d\t%d\n", name, printable(row.Name),
				percent(row.BackendSeconds, r.Total.BackendSeconds), percent(row.Demand(), r.Total.Demand()), row.Requests,
				formatMean(row.MeanCost(), row.Sent), formatMean(row.MeanWait(), row.Requests-row.GaveUp-row.Rejected), row.GaveUp, row.Rejected)
		}
	}
	section("kind", r.Kinds, statusKinds)
	section("agent", r.Agents, statusClients)
	section("network", r.Networks, statusClients)
	section("user", r.Users, statusClients)
	_ = w.Flush() // a Builder never fails
}

func formatMean(seconds float64, samples int64) string {
	if samples == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f s", seconds)
}

// wrapWords returns text as lines of at most width bytes, unless a word is longer.
func wrapWords(text string, width int) string {
	var lines strings.Builder
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && len(line)+1+len(word) > width {
			lines.WriteString(line + "\n")
			line = ""
		}
		line = strings.TrimPrefix(line+" "+word, " ")
	}
	return lines.String() + line + "\n"
}
