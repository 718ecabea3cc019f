package ordering

import (
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// changesWait is how long Changes waits. Its empty response shows that the node still runs.
	changesWait = time.Second
	// maxChanges bounds the change log, and with it a response.
	maxChanges = 8192
)

// Cursor is a position in a node's change log. Nodes exchange it as JSON.
type Cursor struct {
	Node string `json:"node"`
	// Next counts from the start of the process in Unix ns, so a restart shows as a gap.
	Next int64 `json:"next"`
}

// Changes is the part of a change log after a Cursor. Nodes exchange it as JSON.
type Changes struct {
	Keys []job.OrderHash `json:"keys,omitempty"`
	// Next is where to continue. It is 0 if the log has a gap, so any key may have changed.
	Next int64 `json:"next"`
}

// changeLog lists the order keys of which a job has ended or moved since a peer asked about them.
type changeLog struct {
	keys  []job.OrderHash
	next  int64
	grown chan struct{} // closed and replaced with each entry
}

func (l *changeLog) add(k *keyState) {
	if !k.awaited {
		return
	}
	k.awaited = false
	l.keys = append(l.keys[max(0, len(l.keys)+1-maxChanges):], k.hash)
	l.next++
	close(l.grown)
	l.grown = make(chan struct{})
}

// Changes returns the change log from a Cursor.Next on. It waits up to a second for an entry.
func (s *Sequencer) Changes(ctx context.Context, from int64) Changes {
	var log changeLog
	if s.update(func() { log = s.changes }); log.next == from {
		select {
		case <-log.grown:
		case <-time.After(changesWait):
		case <-ctx.Done():
		}
		s.update(func() { log = s.changes })
	}
	first := log.next - int64(len(log.keys))
	if from < first || from > log.next {
		return Changes{}
	}
	return Changes{Keys: slices.Clone(log.keys[from-first:]), Next: log.next}
}
