package fleets

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// subject groups the promises.
type subject string

const (
	aboutJobs     subject = "jobs"    // nothing is lost, repeated, reordered or sent too fast
	aboutService  subject = "service" // healthy nodes serve beside a sick one, and all nodes recover
	aboutSessions subject = "websockets"
	aboutCommands subject = "commands" // what an operator's command has reported as done holds
)

// finding is a broken promise, or the same harm in a case that the manual excuses.
type finding struct {
	Subject  subject
	Kind     string
	Excused  bool
	Evidence string
}

// report is the outcome of a run.
type report struct {
	Findings []finding
	Felt     map[eventKind]felt
}

func (r report) broken() []finding {
	return filter(r.Findings, func(f finding) bool { return !f.Excused })
}

// Groups of faults that excuse the same harm.
var (
	crashes       = []faultKind{kill, power, wipe, replace, destroy}
	powerCuts     = []faultKind{power, replace, destroy}
	diskLosses    = []faultKind{wipe, replace, destroy}
	partitions    = []faultKind{freeze, unplug, isolate, oneWay}
	absences      = slices.Concat(crashes, partitions)
	valkeyOutages = []faultKind{valkeyCut, valkeyEmpty, freeze, unplug, isolate, sever}
	// interruptions keep a node from recording the response to a request that it has sent.
	interruptions = slices.Concat(crashes, []faultKind{freeze, unplug, egress})
)

// checker holds a history against the manual.
type checker struct {
	plan
	report
	history []event
	byKey   map[key][]event
	healed  float64
	strict  bool // see survivesEachFault
}

func check(p plan, history []event, healed float64) report {
	c := &checker{plan: p, history: history, healed: healed, byKey: make(map[key][]event)}
	c.strict = p.survivesEachFault()
	for _, e := range history {
		if e.key != "" {
			c.byKey[e.key] = append(c.byKey[e.key], e)
		}
	}
	for _, k := range slices.Sorted(maps.Keys(c.byKey)) {
		switch events := c.byKey[k]; eventKind(k.workload()) {
		case sessions:
			c.checkSession(events)
		case inboxes:
			c.checkInbox(events)
		case pause, cancelFilter:
			c.checkCommands(events)
		case deletedJobs:
			c.checkRepeats(events)
			c.checkDeletion(events)
		case afterJobs:
			c.checkRepeats(events)
			c.checkJob(events)
			c.checkAfter(events)
		case pageGet, pagePost:
			c.checkPage(events)
		case proxyGet, proxyPost:
			c.checkRepeats(events)
		default:
			c.checkRepeats(events)
			c.checkJob(events)
		}
	}
	for _, region := range c.loadedRegions() {
		c.checkOrder(region)
	}
	for _, region := range c.regions {
		c.checkSharedLimit(region)
	}
	c.checkDeparture()
	c.checkLostMachines()
	c.checkRecovery()
	c.checkHealthyNodes()
	c.measureFelt()
	return c.report
}

func (c *checker) add(about subject, kind string, excused bool, evidence ...any) {
	if c.strict && slices.Contains(preventedByHolder, kind) {
		excused = false
	}
	c.Findings = append(c.Findings, finding{about, kind, excused, strings.TrimSpace(fmt.Sprintln(evidence...))})
}

type faultList []*fault

// faultsAt returns the faults that touched a node or a region between two times.
func (c *checker) faultsAt(place string, from, to float64) faultList {
	if c.departs(place) { // its work goes on in the other regions
		place = ""
	}
	return filter(c.faults, func(f *fault) bool { return !f.skipped && f.touches(place) && f.at <= to && f.end >= from })
}

// atNodesOf returns the faults that touched a node of the events, or one that has accepted one of their jobs.
func (l faultList) atNodesOf(events []event) faultList {
	return filter(l, func(f *fault) bool {
		return slices.ContainsFunc(events, func(e event) bool { return f.touches(e.node) || acceptedBy(e.id, f.place) })
	})
}

func (l faultList) include(kinds ...faultKind) bool {
	return slices.ContainsFunc(l, func(f *fault) bool { return slices.Contains(kinds, f.kind) })
}

// long returns the faults of about a minute or more, after which peers stop waiting for a node.
func (l faultList) long() faultList {
	return filter(l, func(f *fault) bool { return f.end-f.at > 55 })
}
