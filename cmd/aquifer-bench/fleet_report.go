package main

import (
	"fmt"
	"io"
)

func (r fleetReport) write(w io.Writer) error {
	fmt.Fprintln(w, r.Machine)
	return writeTables(w, r.costsTable(), r.singleTable(), r.overloadTable(), r.streamsTable(), r.killsTable(),
		r.largeTable(), r.requestsTable())
}

func (r fleetReport) costsTable() table {
	t := table{head: []string{"load", "nodes", "build", "capacity in lone nodes", "CPU µs", "peer requests", "Valkey µs", "commands", "bytes"}}
	for _, c := range r.Costs {
		t.add(c.Work, c.Nodes, c.Build, spreadOf(c.Capacity).withRange(), fmt.Sprintf("%.0f", spreadOf(c.CPU).Median),
			fmt.Sprintf("%.2f", c.PeerRequests), fmt.Sprintf("%.0f", c.ValkeyCPU), fmt.Sprintf("%.1f", c.ValkeyCommands), fmt.Sprintf("%.0f", c.ValkeySent))
	}
	return t
}

func (r fleetReport) singleTable() table {
	t := table{head: []string{"Valkey", "a single client's jobs of", "build", "median ms"}}
	for _, s := range r.Single {
		t.add(s.Valkey, s.Work, s.Build, millis(s.Millis))
	}
	return t
}

func (r fleetReport) overloadTable() table {
	t := table{head: []string{"build", "capacity, jobs/s", "share finished at twice that", "with the backlog", "connections a job", "retries a job"}}
	for _, o := range r.Overload {
		t.add(o.Build, fmt.Sprintf("%.0f", o.Capacity), fmt.Sprintf("%.2f", o.During), fmt.Sprintf("%.2f", o.Overall),
			fmt.Sprintf("%.2f", o.Dials), fmt.Sprintf("%.2f", o.Retries))
	}
	return t
}

func (r fleetReport) streamsTable() table {
	t := table{head: []string{
		"streams of", "nodes", "build", "capacity in lone nodes", "goal",
		"owner µs", "other node µs", "tokens counted",
	}}
	for _, s := range r.Streams {
		capacity, goal := spreadOf(s.Capacity), "-"
		if s.Goal > 0 && s.Build == nodeName {
			c := atLeast("", "", capacity.Median, s.Goal)
			goal = c.limit() + " " + c.verdict()
		}
		t.add(s.Work, fmt.Sprint(s.Nodes), s.Build, capacity.withRange(), goal, fmt.Sprintf("%.0f", median(s.OwnerCPU)),
			fmt.Sprintf("%.0f", median(s.OtherCPU)), fmt.Sprintf("%.1f %%", 100*s.Counted))
	}
	return t
}

func (r fleetReport) killsTable() table {
	t := table{head: []string{"build", "streams at other nodes that break when the owner is killed"}}
	for _, k := range r.Kills {
		t.add(k.Build, fmt.Sprintf("%d of %d", k.Broken, k.Streams))
	}
	return t
}

func (r fleetReport) largeTable() table {
	t := table{head: []string{
		"membership", "nodes", "idle CPU ms/s/node", "idle KB/s/node", "RSS MB/node", "Valkey ms/s", "join s", "kill s",
	}}
	for _, l := range r.Large {
		t.add(l.Provider, fmt.Sprint(l.Nodes), fmt.Sprintf("%.1f", l.IdleCPU), fmt.Sprintf("%.1f", l.IdleBytes/1e3), megabytes(l.IdleRSS),
			fmt.Sprintf("%.1f", l.IdleValkeyCPU), fmt.Sprintf("%.1f", l.Join), fmt.Sprintf("%.1f", l.Kill))
	}
	return t
}

func (r fleetReport) requestsTable() table {
	t := table{head: []string{"membership", "each", "forwards", "key lookups"}}
	for _, l := range r.Large {
		for _, c := range l.Requests {
			t.add(l.Provider, c.Work, fmt.Sprintf("%.2f", c.Forwards), fmt.Sprintf("%.2f", c.KeyLookups))
		}
	}
	return t
}
