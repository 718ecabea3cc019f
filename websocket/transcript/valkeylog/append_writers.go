package valkeylog

import (
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// permitTime is how long a permit lasts at most.
const permitTime = time.Second

// appendWriters keeps the writers of the servers' recent appends, so that the next append to a session can use the permit. It
// forgets them all every permitTime.
type appendWriters struct {
	mu      sync.Mutex // guards the fields below
	writers map[string]*writer
	until   time.Time
}

// isServerAppend reports whether a batch is a server's append. It needs no receipt, because a repeat is a duplicate.
func isServerAppend(b *transcript.Batch) bool {
	isOther := func(e transcript.Entry) bool { return !e.Appended() }
	plain := b.Writer == "" && b.Seen.IsZero() && b.Swap == nil && !b.Claim
	return plain && b.Unique && !slices.ContainsFunc(b.Entries, isOther)
}

// take returns a session's writer, or nil. The caller owns it until put.
func (g *appendWriters) take(session string) *writer {
	g.mu.Lock()
	defer g.mu.Unlock()
	w := g.writers[session]
	delete(g.writers, session)
	return w
}

func (g *appendWriters) put(w *writer) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if now := time.Now(); !now.Before(g.until) {
		g.writers, g.until = make(map[string]*writer), now.Add(permitTime)
	}
	g.writers[w.session] = w
}
