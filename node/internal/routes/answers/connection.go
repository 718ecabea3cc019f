package answers

import (
	"slices"
	"time"
)

// overlapTime is how long a connection outlasts the start of its replacement, which the client may yet discard.
const overlapTime = 2 * time.Second

// Connection is a request on which a client waits for an answer or reads it.
type Connection struct {
	answer *Answer
	cut    func()
}

// Attach adds a connection, and soon cuts the earlier ones, which may have failed silently. cut must not block, and is not called
// after Detach.
func (a *Answer) Attach(cut func()) *Connection {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	c := &Connection{answer: a, cut: cut}
	if len(a.connections) > 0 {
		time.AfterFunc(overlapTime, c.cutEarlier)
	}
	a.connections = append(a.connections, c)
	a.stopExpiry()
	a.clientReturned()
	return c
}

// clientReturned undoes the abandonment of a running request. The caller holds Table.mu.
func (a *Answer) clientReturned() {
	if a.attempt != nil && a.listed() {
		a.attempt.UndoAbandon()
	}
}

func (c *Connection) cutEarlier() {
	a := c.answer
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	for _, earlier := range a.connections[:max(slices.Index(a.connections, c), 0)] {
		earlier.cut()
	}
}

func (a *Answer) cutAll() {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	for _, c := range a.connections {
		c.cut()
	}
}

// Detach removes the connection. delivered reports whether it has taken all that there is. Detach may be called more than once.
func (c *Connection) Detach(delivered bool) {
	a := c.answer
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	a.delivered = a.delivered || delivered
	if !slices.Contains(a.connections, c) {
		return
	}
	a.connections = slices.DeleteFunc(a.connections, func(other *Connection) bool { return other == c })
	a.interrupted = true
	switch started := a.attempt != nil || a.kept != nil; {
	case len(a.connections) > 0:
	case !started || !a.listed():
		a.abort()
	default:
		a.hold(time.Now()) // even delivered bytes may be in the buffers of a dead connection
		if !delivered && a.attempt != nil {
			a.attempt.Abandon()
		}
	}
}
