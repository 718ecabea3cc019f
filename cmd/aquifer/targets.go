package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// targetsCommand groups the commands that inspect and override targets.
type targetsCommand struct {
	List   targetsListCommand `cmd:"" default:"withargs" help:"List the targets with their backlogs and limits. This is the default subcommand."`
	Pause  pauseCommand       `cmd:"" help:"Stop sending requests to a host or a backend."`
	Resume resumeCommand      `cmd:"" help:"Send requests to a paused host or backend again."`
	Limit  limitCommand       `cmd:"" help:"Override a host's rate or concurrency."`
}

// targetFlags are common to the commands that print targets.
type targetFlags struct {
	JSON bool `name:"json" help:"Print each target as a line of JSON."`
	nodeFlags
}

// targetsListCommand lists targets.
type targetsListCommand struct {
	viewFlags
	targetFlags
}

func (c *targetsListCommand) Run(p *process, node *client.Client) error {
	report, err := node.TargetsIn(context.Background(), c.scope(c.JSON))
	if err != nil {
		return c.explain(err)
	}
	list := client.TargetList{Targets: report.Targets}
	if !c.JSON { // each line of JSON is a target
		if list.Backends = report.Backends; len(list.Targets)+len(list.Backends) == 0 {
			_, _ = fmt.Fprintln(p.stderr, "no targets yet")
		}
	}
	if err := c.printList(p, list); err != nil {
		return err
	}
	if covered := formatCoverage(report.Coverage); covered != "" && !c.JSON {
		_, _ = fmt.Fprintln(p.stderr, "covers", covered)
	}
	return c.checkComplete(p.stderr, report.MissingNodes)
}

// printList prints targets, and then backends.
func (f targetFlags) printList(p *process, list client.TargetList) error {
	if len(list.MissingNodes) > 0 {
		fmt.Fprintf(p.stderr, "aquifer: warning: not confirmed by %s; a node that is down follows once it is back\n",
			printable(strings.Join(list.MissingNodes, ", ")))
	}
	if err := f.print(p.stdout, list.Targets); err != nil || len(list.Backends) == 0 {
		return err
	}
	if f.JSON {
		return printJSONLines(p.stdout, list.Backends)
	}
	w := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
	if len(list.Targets) > 0 {
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, "ROUTE\tBACKEND\tSTATE\tIN FLIGHT")
	for _, b := range list.Backends {
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\n", printable(b.PoolID), printable(b.Name), printable(b.State), b.InFlight)
	}
	return w.Flush()
}

func (f targetFlags) print(w io.Writer, targets []client.Target) error {
	if !f.JSON {
		return printTargets(w, targets)
	}
	return printJSONLines(w, targets)
}

func printJSONLines[T any](w io.Writer, items []T) error {
	for _, item := range items {
		if err := printJSON(w, item); err != nil {
			return err
		}
	}
	return nil
}

func printTargets(out io.Writer, targets []client.Target) error {
	if len(targets) == 0 {
		return nil
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(w, "HOST\tSTATE\tBACKLOG\tIN FLIGHT\tRATE\tLIMITED BY\tDRAIN") // tabwriter buffers until Flush
	for _, t := range targets {
		rate, source := formatLimit(t)
		_, _ = fmt.Fprintf(w, "%s\t%s\t%d\t%d of %.0f\t%s\t%s\t%s\n", printable(t.Host), printable(t.Status()), t.Backlog,
			t.InFlight, cmp.Or(t.MaxConcurrent.Total, t.MaxConcurrent.Effective), rate, source,
			formatDrain(t.DrainMS, t.Bottleneck))
	}
	printDivisions(w, targets)
	if i := slices.IndexFunc(targets, waitsLongAtDefaults); i >= 0 {
		fmt.Fprintf(w, "\nA default limit delays these jobs. %s\n", paceAdvice(targets[i].Host))
	}
	return w.Flush()
}

// printDivisions prints the limits that several nodes divide, or that an operator has set for some of several nodes.
func printDivisions(w io.Writer, targets []client.Target) {
	for _, t := range targets {
		heading := "\n" + printable(t.Host) + "\n"
		for _, l := range t.Limits {
			isSet := l.Origin == "override" || l.Origin == "file"
			if len(l.Division) == 0 || (l.Scope == client.ScopeNode && !isSet) {
				continue
			}
			fmt.Fprintf(w, "%s  %s\n", heading, printable(l.Summary))
			heading = ""
			for _, line := range l.Division {
				fmt.Fprintf(w, "    %s\n", printable(line))
			}
		}
	}
}

// waitsLongAtDefaults reports whether a default limit makes a target's backlog last for more than ten minutes.
func waitsLongAtDefaults(t client.Target) bool {
	_, source := formatLimit(t)
	return strings.HasSuffix(source, "(default)") && t.DrainMS > (10*time.Minute).Milliseconds()
}

// paceAdvice names both limits of a host, because raising one leaves the other in force.
func paceAdvice(host string) string {
	return "If the target allows it, raise rps and max_concurrent in the YAML file, or run:\n" +
		"  aquifer targets limit " + display.ShellWord(host) + " --rps N --max-concurrent N"
}

// unlimitedRPS is the rate that the node reports for a pool without a rate limit.
const unlimitedRPS = 1e9

// formatLimit returns the rate that a target's binding limit allows, and the limit's name and origin. While no job waits, that
// limit is the target's rps.
func formatLimit(t client.Target) (rate, source string) {
	b, o := t.Bottleneck, *cmp.Or(t.Override, &client.Override{})
	if b.WaitReason != "" {
		return "-", printable(b.WaitReason)
	}
	if t.State == "paused" {
		b.Limit = "paused"
	}
	rate = "?"
	if b.RPS > 0 {
		rate = formatRate(b.RPS)
	}
	switch b.Limit {
	case "paused":
		if t.RPS.Effective == 0 || t.RPS.Effective >= unlimitedRPS {
			return "-", b.Limit
		}
		return formatRate(t.RPS.Effective), b.Limit
	case "", "rps":
		if t.RPS.Effective >= unlimitedRPS {
			return "-", "-"
		}
		if b.RPS == 0 && t.RPS.Source == "configured" { // an idle node shows only its share
			b.RPS = cmp.Or(t.RPS.Total, o.RPS)
		}
		return formatRate(cmp.Or(b.RPS, t.RPS.Effective)), "rps (" + formatSource(t.RPS, o.RPS > 0, o.Until) + ")"
	case "max_concurrent":
		return rate, "max_concurrent (" + formatSource(t.MaxConcurrent, o.MaxConcurrent > 0, o.Until) + ")"
	case "quota":
		return rate, printable(b.Quota.Name + " quota (" + b.Quota.Source + ")")
	case "prompt_cache":
		return "-", "prompt_cache (busy backend or full cache)"
	default:
		return rate, printable(b.Limit)
	}
}

// formatSource returns where a limit comes from. The node reports a default and an override as configured.
func formatSource(l client.Limit, overridden bool, until int64) string {
	switch {
	case l.Source == "configured" && l.Default:
		return "default"
	case l.Source != "configured" || !overridden:
		return printable(l.Source)
	case until == 0:
		return "override"
	default:
		return "override, " + time.Until(time.UnixMilli(until)).Round(time.Second).String() + " left"
	}
}

// formatDrain formats the time until the last waiting job starts.
func formatDrain(ms int64, b client.Bottleneck) string {
	text := (time.Duration(ms) * time.Millisecond).Round(time.Second).String()
	switch {
	case b.Limit == "", b.Limit == "paused", b.WaitReason != "", b.RPS == 0 && ms == 0:
		return "-"
	case b.RPS == 0:
		return "at least " + text
	default:
		return text
	}
}

// formatRate formats a rate per second in the first unit in which it is at least 1.
func formatRate(rate float64) string {
	unit := "/s"
	for _, next := range []string{"/min", "/h"} {
		if rate > 0 && rate < 1 {
			rate, unit = rate*60, next
		}
	}
	return strconv.FormatFloat(math.Round(rate*100)/100, 'f', -1, 64) + unit
}

func (*targetsListCommand) examples() string {
	return `Examples:
  aquifer targets
  aquifer targets --fleet
  aquifer targets --json | jq -r 'select(.backlog > 0) | .host'

The table adds up the nodes of the region. LIMITED BY is the limit that delays their waiting jobs,
RATE their part of it, and DRAIN the time until the last job starts. Below the table is each limit
that you have set for several nodes, with its total and the part that each node holds now.
A target appears with its first job or call, and stays for at least an hour after its last.

Try next: aquifer targets limit HOST --rps 300/min
`
}
