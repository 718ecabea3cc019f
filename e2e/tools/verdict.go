package main

import (
	"fmt"
	"slices"
	"strings"
)

const tableHead = "| Tool | Calls | Direct | `run` | `run --intercept` | API keys | Verdict |\n|---|---|---|---|---|---|---|"

// A comparison holds a tool's outcome in each mode.
type comparison struct {
	tool                     tool
	direct, plain, intercept outcome
}

// caught reports whether the node has seen every call that the provider executed.
func (o outcome) caught() bool { return o.calls > 0 && o.calls >= o.executed }

// faults returns the rules that the outcomes break.
func (c comparison) faults() (faults []string) {
	add := func(m mode, fault string) {
		if fault != "" {
			faults = append(faults, m.name+": "+fault)
		}
	}
	add(direct, c.direct.failure())
	add(plain, c.fault(c.plain))
	add(intercept, c.fault(c.intercept))
	if c.intercept.failure() == "" && !c.intercept.caught() && !c.tool.ignoresProxy {
		add(intercept, "not caught")
	}
	return faults
}

// failure returns why the tool did not work at all, or "".
func (o outcome) failure() string {
	switch {
	case o.err != nil:
		return fmt.Sprintf("%q", o.err)
	case o.succeeded == 0:
		return "no call succeeded"
	}
	return ""
}

// fault returns the first rule that an outcome under aquifer run breaks, or "".
func (c comparison) fault(o outcome) string {
	// A direct run that loses calls pays for fewer, so one payment for each prompt is always allowed.
	allowed := max(c.direct.executed, c.tool.calls)
	misdirected := slices.DeleteFunc(slices.Clone(o.deliveries), func(d delivery) bool { return slices.Contains(c.direct.deliveries, d) })
	reported := (o.executed - o.withoutUsage) * outputTokens
	switch {
	case len(misdirected) > 0:
		return "sent " + describe(misdirected) + ", unlike the direct run"
	case o.failure() != "":
		return o.failure()
	case o.executed > allowed:
		return fmt.Sprintf("paid for %d calls, want at most %d", o.executed, allowed)
	case !o.caught():
		return "" // it is a direct run
	case o.succeeded < c.tool.calls*c.tool.passes:
		return "calls failed"
	case o.outputTokens != reported:
		return fmt.Sprintf("the summary has %d output tokens, want %d", o.outputTokens, reported)
	}
	return ""
}

func (c comparison) row() string {
	verdict := "ok"
	if faults := c.faults(); len(faults) > 0 {
		verdict = "FAIL: " + strings.Join(faults, "; ")
	}
	return fmt.Sprintf("| %s | %d | %d / %d | %s | %s | %s | %s |",
		c.tool.name, c.tool.calls*c.tool.passes, c.direct.succeeded, c.direct.executed, c.plain.cell(), c.intercept.cell(),
		describe(c.direct.deliveries), verdict)
}

func describe(deliveries []delivery) string {
	var parts []string
	for _, d := range deliveries {
		parts = append(parts, d.variable+" to "+d.host)
	}
	slices.Sort(parts)
	return strings.Join(slices.Compact(parts), ", ")
}

func (o outcome) cell() string {
	if o.caught() {
		return fmt.Sprintf("%d / %d, caught", o.succeeded, o.executed)
	}
	return fmt.Sprintf("%d / %d, missed", o.succeeded, o.executed)
}
