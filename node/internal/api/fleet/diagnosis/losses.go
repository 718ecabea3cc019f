package diagnosis

import (
	"fmt"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
)

// losses returns the nodes that have returned without data that no other node has.
func (d *diagnosis) losses() []census.Entry {
	var entries []census.Entry
	for _, n := range d.Nodes {
		entries = append(entries, n.Census...)
	}
	return census.WithLosses(entries)
}

func (d *diagnosis) checkLosses() {
	for _, e := range d.losses() {
		d.Faultf("Node %s has returned with another disk, and has lost %s. Start it with its former disk or a "+
			"backup of that, or run `aquifer cluster forget %s` to accept the loss.",
			e.ID, describeLoss(e.Loss()), display.ShellWord(e.ID))
	}
}

func describeLoss(l census.Loss) string {
	var parts []string
	if l.Jobs > 0 {
		parts = append(parts, jobs(l.Jobs))
	}
	if l.Transcripts == 1 {
		parts = append(parts, "1 WebSocket transcript")
	} else if l.Transcripts > 1 {
		parts = append(parts, fmt.Sprint(l.Transcripts, " WebSocket transcripts"))
	}
	switch {
	case !l.Uncounted:
		return list(parts)
	case parts == nil:
		return "any jobs and WebSocket transcripts that it held"
	}
	return "at least " + list(parts)
}
