package main

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/dustin/go-humanize"

	"github.com/aquifer-fleet/aquifer/internal/wire/usagewire"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// usageCommand prints the calls, tokens and backend time of a fleet's users.
type usageCommand struct {
	From  string   `placeholder:"DAY" help:"The first day in UTC: today, or a date such as 2026-01-31. The default gives 30 days."`
	To    string   `placeholder:"DAY" help:"The last day. The default is today."`
	User  string   `placeholder:"ID" help:"Only this user."`
	Route string   `placeholder:"NAME" help:"Only this route."`
	Model string   `placeholder:"NAME" help:"Only this model."`
	By    []string `enum:"day,user,route,model" default:"day,user,route,model" help:"Add up the rows that agree in these columns."`
	JSON  bool     `name:"json" xor:"format" help:"Print JSON."`
	CSV   bool     `name:"csv" xor:"format" help:"Print CSV."`
	nodeFlags
}

func (c *usageCommand) Run(p *process, node *client.Client) error {
	q := client.UsageQuery{From: c.From, To: c.To, UserID: c.User, Route: c.Route, Model: c.Model}
	used, err := node.Usage(context.Background(), q)
	if err != nil {
		return c.explain(err)
	}
	missing := slices.Clone(used.MissingNodes)
	for _, region := range used.MissingRegions {
		missing = append(missing, "region "+region)
	}
	if len(missing) > 0 {
		fmt.Fprintf(p.stderr, "No response from %s: the report may lack the latest calls there.\n", printable(strings.Join(missing, ", ")))
	}
	used.Usage = groupUsage(used.Usage, c.By)
	switch {
	case c.JSON:
		return printJSON(p.stdout, used, jsontext.Multiline(true))
	case c.CSV:
		for i := range used.Usage {
			r := &used.Usage[i]
			r.UserID = printable(r.UserID)
			r.Model = printable(r.Model)
		}
		return usagewire.WriteCSV(p.stdout, used.Usage)
	case len(used.Usage) == 0:
		fmt.Fprintln(p.stderr, "No calls of routes match.")
		return nil
	}
	return printUsageTable(p.stdout, used.Usage, c.By)
}

// usageColumn returns the field of a row that --by names.
func usageColumn(r *client.UsageRow, name string) *string {
	switch name {
	case "day":
		return &r.Day
	case "user":
		return &r.UserID
	case "route":
		return &r.Route
	}
	return &r.Model
}

// groupUsage adds up the rows that agree in the given columns. It sorts them by day, and then with the most tokens or time first.
func groupUsage(rows []client.UsageRow, by []string) []client.UsageRow {
	sums := make(map[client.UsageRow]client.UsageRow)
	for _, r := range rows {
		var key client.UsageRow
		for _, name := range by {
			*usageColumn(&key, name) = *usageColumn(&r, name)
		}
		sums[key] = cmp.Or(sums[key], key).Plus(r)
	}
	grouped := slices.SortedFunc(maps.Values(sums), func(a, b client.UsageRow) int {
		return cmp.Or(cmp.Compare(a.Day, b.Day), cmp.Compare(b.TotalTokens, a.TotalTokens), cmp.Compare(b.BackendSeconds, a.BackendSeconds),
			cmp.Compare(a.UserID, b.UserID), cmp.Compare(a.Route, b.Route), cmp.Compare(a.Model, b.Model))
	})
	hasShares := slices.ContainsFunc(rows, func(r client.UsageRow) bool { return r.BackendShare > 0 })
	if hasShares {
		usagewire.SetShares(grouped)
	}
	return grouped
}

func printUsageTable(out io.Writer, rows []client.UsageRow, by []string) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, strings.ToUpper(strings.Join(by, "\t"))+"\tCALLS\tFAILED\tMEAN WAIT\tINPUT\tCACHED\tOUTPUT\tBACKEND TIME")
	var total client.UsageRow
	for _, r := range rows {
		for _, name := range by {
			fmt.Fprint(w, cmp.Or(printable(*usageColumn(&r, name)), "-"), "\t")
		}
		printUsageCounts(w, r)
		total = total.Plus(r)
	}
	if len(rows) > 1 {
		fmt.Fprint(w, "total", strings.Repeat("\t", len(by)))
		printUsageCounts(w, total)
	}
	if total.EstimatedCalls > 0 {
		fmt.Fprintf(w, "~ includes estimates for %s without reported usage\n", plural(int(total.EstimatedCalls), "call"))
	}
	return w.Flush()
}

func printUsageCounts(w io.Writer, r client.UsageRow) {
	mark := ""
	if r.EstimatedCalls > 0 {
		mark = "~"
	}
	backend := humanize.FormatFloat("#,###.#", r.BackendSeconds) + " s"
	if r.BackendShare > 0 {
		backend += fmt.Sprintf(" (%.0f%%)", 100*r.BackendShare)
	}
	fmt.Fprintf(w, "%s\t%s\t%.1f s\t%s\t%s\t%s\t%s\n",
		humanize.Comma(r.Calls), humanize.Comma(r.Failures), r.WaitSeconds/float64(max(r.Calls, 1)),
		mark+humanize.Comma(r.InputTokens), humanize.Comma(r.CachedTokens), mark+humanize.Comma(r.OutputTokens), backend)
}

func (*usageCommand) examples() string {
	return `Examples:
  aquifer usage --from today --by user
  aquifer usage --from 2026-01-01 --to 2026-01-31 --csv > january.csv

Any node reports for the whole cluster. Cached tokens are a part of the input tokens.
A percentage is the share of backend time among the rows with the same day and route.
A user token sees only its own usage. That of all users needs an admin token.
`
}
