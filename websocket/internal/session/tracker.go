package session

import (
	"maps"
	"slices"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// tracker is this socket's copy of the stored connections, and its changes to them. It has no goroutine: the recorder's batches
// carry the changes, and the receipts bring the stored state.
type tracker struct {
	*env
	backend  *backend
	recorder *recorder
	holder   *holder

	// The monitor guards the fields below.
	stored           string      // the transcript's Connections
	current          connections // the same, decoded
	edits            []func(*connections)
	edited           int // the number of edits stored
	storeIgnoresSwap bool
	open             bool  // the session belongs in connections.Open
	owner            Owner // of this socket
}

// Start takes the state that the handshake has read.
func (t *tracker) Start(stored string) {
	t.stored, t.current = stored, decodeConnections(stored)
	t.owner.Accepted = t.owner.Accepted || t.current.Owner.Accepted
}

// Current returns the last known state. The caller must not change its map.
func (t *tracker) Current() connections { return t.current }

// Has reports whether a state from the store is the last known one.
func (t *tracker) Has(stored string) bool { return stored == t.stored }

// Differs reports whether a state that was read from the store is not the last known one.
func (t *tracker) Differs(stored string) bool { return stored != t.stored && !t.storeIgnoresSwap }

// IsOpen reports whether this socket has a backend connection without a recorded end.
func (t *tracker) IsOpen() bool { return t.open }

// OpenElsewhere reports whether another socket of the session may have a backend connection.
func (t *tracker) OpenElsewhere() bool {
	for writer := range t.current.Open {
		if writer != t.writer && (t.SharedStore || t.isLocal(writer)) {
			return true
		}
	}
	return false
}

// Edit queues a change for the next batch. After a conflict, change is called again with the newer state.
func (t *tracker) Edit(change func(*connections)) {
	if t.recorder.Stopped() {
		return
	}
	t.edits = append(t.edits, change)
	t.recorder.StartRecording()
}

// Commit is Edit, and blocks until the change is stored or the recorder has stopped.
func (t *tracker) Commit(change func(*connections)) {
	t.Edit(change)
	target := t.edited + len(t.edits)
	t.mon.Await(func() bool { return t.edited >= target || t.recorder.Stopped() })
}

// Pending returns the number of changes that are not stored yet.
func (t *tracker) Pending() int { return len(t.edits) }

// AddEdits adds the pending changes and their markers to a batch. Every batch of a holder, and every batch at
// /websocket, is conditional, so that it records and claims nothing after another socket has taken over.
func (t *tracker) AddEdits(b *transcript.Batch) {
	if len(t.edits) == 0 && !t.ownerIsDue(t.current.Owner) {
		if t.holder.Active() || !t.atSite() {
			b.Swap = &transcript.Swap{Old: t.stored, New: t.stored}
		}
		return
	}
	next := t.current
	next.Open = map[string]bool{}
	maps.Copy(next.Open, t.current.Open)
	for _, change := range t.edits {
		change(&next)
	}
	if t.ownerIsDue(next.Owner) {
		next.Owner = t.owner
	}
	if next.Holder == t.writer {
		next.Answered = next.Asked
	}
	b.Swap = &transcript.Swap{Old: t.stored, New: next.encode()}
	b.Entries = slices.Concat(next.markers, b.Entries)
}

// Stored removes the first n pending changes, which a batch has stored.
func (t *tracker) Stored(n int) {
	t.edits = slices.Delete(t.edits, 0, n)
	t.edited += n
}

// ObserveReceipt takes the state after a batch. swap is the batch's, and may be nil.
func (t *tracker) ObserveReceipt(swap *transcript.Swap, r transcript.Receipt) {
	if swap != nil && !r.Conflict {
		t.storeIgnoresSwap = t.storeIgnoresSwap || r.Connections != swap.New
		t.observe(swap.New)
	} else if !t.storeIgnoresSwap {
		t.observe(r.Connections)
	}
}

// observe takes the stored state and reacts to what other sockets have changed.
func (t *tracker) observe(stored string) {
	if stored == t.stored || t.EndIfReplaced(stored) {
		return
	}
	t.stored = stored
	c := decodeConnections(stored)
	if c.Term < t.current.Term { // the store has lost the state, so the known one is written back
		t.Edit(func(*connections) {})
		return
	}
	t.current = c
	t.owner.Accepted = t.owner.Accepted || c.Owner.Accepted
	if t.raw {
		t.holder.Observe(c)
		return
	}
	if t.open && !c.Open[t.writer] {
		t.Edit(func(c *connections) { c.Open[t.writer] = true })
	}
	if c.Lost.Reason != "" && t.backend.Connected() && !t.backend.Resumes() {
		t.Edit((*connections).markLost)
	}
}
