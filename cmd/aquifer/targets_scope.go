package main

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/didyoumean"
	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// scopeFlags say how far a command that changes a target reaches.
type scopeFlags struct {
	Node   bool `xor:"scope" help:"Change a host only on the node at --server. This is the default of limit."`
	Region bool `xor:"scope" help:"Cover all nodes of that node's region. This is the default of pause and resume."`
	Fleet  bool `xor:"scope" help:"Cover all regions: the host, or their backends at the same address."`
}

func (f scopeFlags) scope(fallback string) string {
	switch {
	case f.Node:
		return client.ScopeNode
	case f.Region:
		return client.ScopeRegion
	case f.Fleet:
		return client.ScopeFleet
	}
	return fallback
}

// reportLeftOut names the nodes and regions that a change does not cover, and the flags that include them.
func reportLeftOut(p *process, list client.TargetList) {
	var nodes, regions []string
	for _, name := range list.LeftOut {
		if strings.HasPrefix(name, "region ") {
			regions = append(regions, name)
		} else {
			nodes = append(nodes, name)
		}
	}
	if nodes != nil {
		fmt.Fprintf(p.stderr, "aquifer: left out %s; --region includes all nodes of this region\n", printable(strings.Join(nodes, ", ")))
	}
	if regions != nil {
		fmt.Fprintf(p.stderr, "aquifer: left out %s; --fleet includes all regions\n", printable(strings.Join(regions, ", ")))
	}
	if list.StoppedNodes != nil {
		fmt.Fprintf(p.stderr, "aquifer: not running: %s; a node gets the change when it starts, if it can reach another member\n",
			printable(strings.Join(list.StoppedNodes, ", ")))
	}
}

// warnIfHostRuns warns if the URL of a backend, which stands only for that backend, is also the target of jobs.
func warnIfHostRuns(p *process, remote *client.Client, scope, name string) {
	target := job.TargetOf(name)
	if target == "" {
		return
	}
	host := job.Lane{Target: target}.Host()
	list, _ := remote.TargetsIn(context.Background(), scope) // the list serves only this warning
	if slices.ContainsFunc(list.Targets, func(t client.Target) bool { return t.Host == host }) {
		fmt.Fprintf(p.stderr, "aquifer: warning: this URL stands only for the backend; write %s to include the jobs for its host\n",
			display.ShellWord(host))
	}
}

// hostOf returns the host that a name stands for, which may be a URL.
func hostOf(name string) string {
	if target := job.TargetOf(name); target != "" {
		return job.Lane{Target: target}.Host()
	}
	return job.HostOf(name)
}

// summed returns the rows of a host for all nodes of a scope. own are those in the response to a change, which
// describe only one node. JSON keeps that meaning.
func (f targetFlags) summed(
	p *process, remote *client.Client, scope, name string, own []client.Target,
) []client.Target {
	if f.JSON || scope == client.ScopeNode {
		return own
	}
	report, err := remote.TargetsIn(context.Background(), scope)
	if err != nil {
		fmt.Fprintln(p.stderr, "aquifer: warning: the table covers only this node")
		return own
	}
	if len(report.MissingNodes) > 0 {
		fmt.Fprintln(p.stderr, "aquifer: warning: the table lacks", printable(strings.Join(report.MissingNodes, ", ")))
	}
	if name = hostOf(name); len(own) > 0 {
		name = own[0].Host
	}
	return slices.DeleteFunc(report.Targets, func(t client.Target) bool { return t.Host != name })
}

// warnIfUnused warns if no node of a scope has had work for a host. A node accepts any host, so a misspelling would go
// unnoticed.
func warnIfUnused(p *process, remote *client.Client, scope, name, advice string) {
	host := hostOf(name)
	routes, _ := remote.Routes(context.Background(), "") // the routes serve only this warning
	if slices.ContainsFunc(routes, func(r client.Route) bool { return hostOfRoute(r) == host }) {
		return
	}
	list, _ := remote.TargetsIn(context.Background(), scope) // without a list, the warning only lacks its hint
	var used, otherPorts []string
	for _, t := range list.Targets {
		if t.Target == "" {
			continue
		}
		if t.Host == host || t.Host == name || t.Target == name {
			return
		}
		if used = append(used, t.Host); (&url.URL{Host: t.Host}).Hostname() == (&url.URL{Host: host}).Hostname() {
			otherPorts = append(otherPorts, t.Host)
		}
	}
	slices.Sort(otherPorts)
	if similar := cmp.Or(strings.Join(slices.Compact(otherPorts), " or "), didyoumean.Nearest(host, used)); similar != "" {
		advice = "; did you mean " + printable(similar) + "?"
	}
	fmt.Fprintf(p.stderr, "aquifer: warning: found no recent job for %s%s\n", printable(display.Value(name)), advice)
}
