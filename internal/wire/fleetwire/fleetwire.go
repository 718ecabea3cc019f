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
	// RouteProblems lists the routes that are down, failing or overloaded. The first two kinds are also in Faults.
	RouteProblems []RouteProblem `json:"route_problems,omitempty"`
	// DownElsewhere names the hosts that are down only for nodes outside the scope.
	DownElsewhere []string `json:"down_elsewhere,omitempty"`
	// DownHosts lists each host of Outages once, the one with the most waiting work first.
	DownHosts []DownHost `json:"down_hosts,omitempty"`
	// NoticeDetails has an element for each of Notices.
	NoticeDetails []Notice `json:"notice_details,omitempty"`
}

// The kinds of RouteProblem.
const (
	RouteDown       = "down"
	RouteFailing    = "failing"
	RouteOverloaded = "overloaded"
)

// RouteProblem is the state of a route at some nodes of one region.
type RouteProblem struct {
	Kind   string   `json:"kind"`
	Route  string   `json:"route"`
	Region string   `json:"region,omitempty"`
	Nodes  []string `json:"nodes"`
	Text   string   `json:"text"` // the place, the cause and the remedy
}

// Overloads returns the texts of the overloaded routes. An overload is no fault, because the queue is there for it.
func (h *Health) Overloads() (texts []string) {
	for _, p := range h.RouteProblems {
		if p.Kind == RouteOverloaded {
			texts = append(texts, p.Text)
		}
	}
	return texts
}

// DownHost is a target or a webhook receiver for which work waits. Times are Unix ms.
type DownHost struct {
	Host     string   `json:"host"`   // as filters and overrides name it
	Target   string   `json:"target"` // scheme://host[:port], or pool:ID
	Jobs     int      `json:"jobs"`
	Webhooks int      `json:"webhooks"`
	Partial  bool     `json:"partial,omitzero"` // only a path is down
	Paused   bool     `json:"paused,omitzero"`  // only paused jobs wait, so Until does not apply
	Since    int64    `json:"since"`
	Until    int64    `json:"until"` // when the work begins to fail
	Error    string   `json:"error,omitempty"`
	Nodes    []string `json:"nodes"`
	Routes   []string `json:"routes,omitempty"` // to the host
	Local    bool     `json:"local,omitzero"`   // another server at each node, so a pause covers only one
}

// Notice is a state that may be intended. Only Kind and Text are always set.
type Notice struct {
	Kind    string   `json:"kind"` // paused, limited, rejected, failed, region, node or other
	Subject string   `json:"subject,omitempty"`
	Route   string   `json:"route,omitempty"` // of a paused backend
	Nodes   []string `json:"nodes,omitempty"`
	At      int64    `json:"at,omitzero"` // Unix ms
	Limits  string   `json:"limits,omitempty"`
	// Command ends the state. Scope is that of the command, if the responding node can run it for all of Nodes.
	Command string `json:"command,omitempty"`
	Scope   string `json:"scope,omitempty"`
	Text    string `json:"text"`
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
	// Copies is nil if the node does not respond, or keeps no copies of its jobs.
	Copies *Copies `json:"copies,omitzero"`
	// HeldJobs counts the jobs of its store's former node, which wait to be adopted or dropped.
	HeldJobs int `json:"held_jobs,omitzero"`
	// HasLostDisk is set if it has returned with another disk, and an operator has yet to accept the loss.
	HasLostDisk bool `json:"has_lost_disk,omitzero"`
}

// Copies is the state of the second copies of a node's jobs, as in GET /health.
type Copies struct {
	State           string `json:"state"`
	Holder          string `json:"holder,omitempty"` // empty with Valkey
	JobsWithoutCopy int    `json:"jobs_without_copy"`
}
