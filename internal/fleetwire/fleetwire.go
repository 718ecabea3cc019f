// Package fleetwire defines the body of GET /fleet/health, for the node and its client.
package fleetwire

import (
	"fmt"
	"slices"
)

// Health is what is wrong in a fleet, and the state of its nodes.
type Health struct {
	SeenFrom string `json:"seen_from"` // the ID of the node that responds
	Findings
	Regions []Region `json:"regions"` // by name
}

// Findings are sentences for an operator, which say what has happened and what to do.
type Findings struct {
	Faults  []string `json:"faults"`
	Notices []string `json:"notices"` // states that may be intended
	// Outages are the targets and receivers for which work waits. They are no faults of the fleet, because clients choose those hosts.
	Outages []string `json:"outages,omitempty"`
}

// Faultf adds a fault, unless f has an equal one.
func (f *Findings) Faultf(format string, args ...any) {
	f.Faults = appendNew(f.Faults, fmt.Sprintf(format, args...))
}

// Noticef adds a notice, unless f has an equal one.
func (f *Findings) Noticef(format string, args ...any) {
	f.Notices = appendNew(f.Notices, fmt.Sprintf(format, args...))
}

func appendNew(list []string, text string) []string {
	if slices.Contains(list, text) {
		return list
	}
	return append(list, text)
}

// Region is a region, or all nodes of a fleet without regions. Its name is then empty.
type Region struct {
	Name  string `json:"name"`
	State string `json:"state"` // live, drained, asleep, lost or unknown
	Nodes []Node `json:"nodes"` // by ID
}

// Node is a present or recent node.
type Node struct {
	ID      string `json:"id"`
	State   string `json:"state"` // live, unready, draining, drained, stopped, down or unknown
	Version string `json:"version,omitempty"`
	// Jobs is the last known number of unfinished jobs and pending webhooks, or nil.
	Jobs *int `json:"jobs,omitzero"`
}
