package httpcopy

import (
	"context"
	"sync/atomic"
)

// Budget is the memory that sockets share with the rest of the process.
type Budget interface {
	Available() int64
	Charge(bytes int64)
}

// SocketMemory lets the buffers of WebSockets take a quarter of what others leave of a budget. A socket that gets no more keeps a
// small buffer, so it never waits. SocketMemory is safe for concurrent use, and nil grants everything.
type SocketMemory struct {
	Budget Budget
	used   atomic.Int64
}

type socketMemoryKey struct{}

// WithSocketMemory returns a context under which WebSocket charges its buffers to m.
func WithSocketMemory(ctx context.Context, m *SocketMemory) context.Context {
	return context.WithValue(ctx, socketMemoryKey{}, m)
}

// resize changes the charge for a buffer, and reports whether it may have the new size.
func (m *SocketMemory) resize(from, to int) bool {
	more := int64(max(to, freeSocketBuffer) - max(from, freeSocketBuffer))
	if m == nil || more == 0 {
		return true
	}
	if used := m.used.Load(); more > 0 && 4*(used+more) > m.Budget.Available()+used {
		return false
	}
	m.used.Add(more)
	m.Budget.Charge(more)
	return true
}
