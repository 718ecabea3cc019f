package api

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// Each node reports the limits of a target with its own share. This file joins the shares of the nodes that report the
// same limit, and words the result. A total is therefore never a sum of shares, and does not depend on who has reported.

// addTotals adds the limits of other nodes to sum.
func addTotals(sum, others []apiwire.LimitTotal) []apiwire.LimitTotal {
	for _, l := range others {
		at := slices.IndexFunc(sum, func(s apiwire.LimitTotal) bool { return s.LimitRule == l.LimitRule })
		if at < 0 {
			sum = append(sum, l)
			continue
		}
		sum[at].Turns = sum[at].Turns || l.Turns
		sum[at].Shares = slices.Concat(sum[at].Shares, l.Shares)
	}
	return sum
}

// totalOf returns the sum of the totals with a name, which cover different regions. It returns 0 if a node has a limit
// of its own.
func totalOf(limits []apiwire.LimitTotal, name string) (sum float64) {
	for _, l := range limits {
		switch {
		case l.Name != name, l.Origin == apiwire.OriginJobDefault:
		case l.Scope == string(fanout.Node):
			return 0
		case l.Scope == string(fanout.Fleet): // for a moment, the nodes may disagree on this one total
			sum = max(sum, l.Total)
		default:
			sum += l.Total
		}
	}
	return sum
}

// describeTotals sorts the limits, and sets their Summary and Division.
func describeTotals(limits []apiwire.LimitTotal, alone bool) {
	slices.SortFunc(limits, func(a, b apiwire.LimitTotal) int {
		return cmp.Or(cmp.Compare(b.Name, a.Name), cmp.Compare(a.Of, b.Of), cmp.Compare(b.Total, a.Total))
	})
	for i := range limits {
		l := &limits[i]
		slices.SortFunc(l.Shares, func(a, b apiwire.LimitShare) int {
			return cmp.Or(cmp.Compare(a.Region, b.Region), cmp.Compare(a.Node, b.Node))
		})
		covered := ""
		if !alone {
			covered, l.Division = describeCoverage(l.LimitRule), describeDivision(l)
		}
		l.Summary = amountOf(l.Name, l.Total) + covered + ", " + describeOrigin(l.LimitRule)
	}
}

func amountOf(limit string, n float64) string {
	if limit == "rps" {
		return strconv.FormatFloat(math.Round(n*1e4)/1e4, 'f', -1, 64) + "/s"
	}
	return fmt.Sprintf("%.0f at once", n)
}

func describeCoverage(l apiwire.LimitRule) string {
	switch scope := fanout.Scope(l.Scope); {
	case scope == fanout.Fleet:
		return fmt.Sprintf(" in total for %d regions", l.Regions)
	case scope == fanout.Region && l.Of == "":
		return " in total for the cluster"
	case scope == fanout.Region:
		return " in total for region " + l.Of
	case l.Of == "":
		return " for each node"
	}
	return " for node " + l.Of
}

func describeOrigin(l apiwire.LimitRule) string {
	switch l.Origin {
	case apiwire.OriginFile:
		return "from the YAML file"
	case apiwire.OriginOverride:
		return "from an override"
	case apiwire.OriginBackends:
		return "the sum of its backends' limits"
	case apiwire.OriginHeader:
		return "from the target's " + l.Source
	case apiwire.OriginLearned:
		return "learned (" + l.Source + ")"
	case apiwire.OriginJobDefault:
		return "the default of plain jobs"
	}
	return "the default"
}

// describeDivision says who holds how much of a limit. Its shares must be sorted by region. A node has no share in the
// list if it is outside the scope, has not responded, has not used the target, or runs an older release.
func describeDivision(l *apiwire.LimitTotal) (lines []string) {
	switch isOfNode := l.Scope == string(fanout.Node); {
	case isOfNode && (l.Of != "" || l.Origin == apiwire.OriginDefault || l.Origin == apiwire.OriginJobDefault):
		return nil
	case isOfNode:
		var nodes []string
		for _, s := range l.Shares {
			nodes = append(nodes, s.Node)
		}
		return []string{"Not divided: it applies in full on " + strings.Join(nodes, ", ")}
	case l.Turns:
		return []string{"The nodes take turns, because there are fewer slots than nodes"}
	}
	rest, wholeRegions := l.Total, 0
	for shares := l.Shares; len(shares) > 0; {
		first, held := shares[0], 0.0
		var parts []string
		for ; len(shares) > 0 && shares[0].Region == first.Region; shares = shares[1:] {
			held += shares[0].Holds
			parts = append(parts, shares[0].Node+" holds "+strings.TrimSuffix(amountOf(l.Name, shares[0].Holds), " at once"))
		}
		line := strings.Join(parts, ", ")
		if len(parts) >= first.RegionNodes {
			wholeRegions++
			if l.Regions > 1 {
				line = fmt.Sprintf("The part of %s is %s: %s", first.Region, amountOf(l.Name, held), line)
			}
		}
		lines = append(lines, line)
		rest -= held
	}
	if wholeRegions < max(l.Regions, 1) {
		lines = append(lines, "The part of the other nodes is "+amountOf(l.Name, max(rest, 0)))
	}
	return lines
}
