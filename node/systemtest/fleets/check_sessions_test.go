package fleets

import (
	"slices"
	"strconv"
	"strings"
)

func (e event) reportsLostTranscript() bool { return strings.HasSuffix(e.text, "transcript_lost") }

// mayLoseDiskTranscripts reports whether one of the faults may have taken a transcript that had no copy just then.
func (c *checker) mayLoseDiskTranscripts(faults faultList) bool {
	return !c.strict && !c.hasValkey() && faults.include(diskLosses...)
}

// lostStores counts the faults that can each cost a session its transcript once. A drain leaves a region's own Valkey behind.
func (c *checker) lostStores(faults faultList) (n int) {
	for _, f := range faults {
		if f.kind == valkeyEmpty || c.mayLoseDiskTranscripts(faultList{f}) || f.kind == drain && c.hasValkey() && !c.failover {
			n++
		}
	}
	return n
}

// checkSession checks that each command ran once and in order, that its event arrived once, and that a replay has the same events.
func (c *checker) checkSession(events []event) {
	var (
		region      = events[0].key.region()
		answered    = make(map[string]bool) // by command ID
		cursors     []string                // since the last gap
		lastCommand = -1
		lastGap     = -1.0
		gaps        int
	)
	for _, e := range events {
		switch before := c.faultsAt(region, 0, e.at); {
		case e.kind == gap || e.kind == received && e.reportsLostTranscript():
			gaps++
			c.add(aboutSessions, "replay-gap", gaps <= c.lostStores(before), e)
			cursors, lastCommand, lastGap = nil, -1, e.at
		case e.kind == received && slices.Contains(cursors, e.text):
			c.add(aboutSessions, "event-twice", false, e)
		case e.kind == received:
			cursors = append(cursors, e.text)
			answered[e.id] = true
		case e.kind == sessionError && e.text == "maybe_executed":
			answered[e.id] = true
		case e.kind == commandRun:
			n := must(strconv.Atoi(e.id))
			if n <= lastCommand {
				c.add(aboutSessions, "command-twice-or-late", before.include(valkeyEmpty, unplug), e, "after", lastCommand)
			}
			lastCommand = max(lastCommand, n)
		}
	}
	for _, e := range ofKind(events, commandAck) {
		if !answered[e.id] && e.end > lastGap {
			c.add(aboutSessions, "command-unanswered", c.faultsAt(region, e.at, e.end+5).include(valkeyEmpty), e)
		}
	}
	replay := slices.DeleteFunc(ofKind(events, replayed), event.reportsLostTranscript)
	if !slices.EqualFunc(replay, cursors, func(e event, cursor string) bool { return e.text == cursor }) {
		emptied := c.faultsAt(region, 0, c.healed).include(valkeyEmpty)
		c.add(aboutSessions, "replay-differs", emptied, events[0].key, "received", len(cursors), "replayed", len(replay))
	}
}
