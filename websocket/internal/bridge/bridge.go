// Package bridge relays a client's socket to the cluster node that holds its transcript. It records nothing.
package bridge

import (
	"errors"
	"sync"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// ClientLost is the close reason that the owner gets if the client has sent no close frame.
const ClientLost = "client_lost"

// Bridge copies messages and close codes between a client and the owner.
type Bridge struct {
	client, owner *socket.Conn

	mu         sync.Mutex // guards goroutines
	goroutines int
	done       func()
}

// Start relays until either side ends. It calls done when both are closed and its goroutines have ended.
func Start(client, owner *socket.Conn, done func()) *Bridge {
	b := &Bridge{client: client, owner: owner, done: done, goroutines: 2}
	// A stalled write needs no handling here: the owner sees the backpressure, and the pings find a dead peer.
	client.Monitor(owner.Abort, func() {})
	owner.Monitor(func() {}, func() {})
	owner.PipeLargeTo(client)
	lost := (&protocol.Envelope{Reason: protocol.ReasonOwnerLost}).AppendJSON(nil)
	go b.run(func() {
		relay(client, owner, websocket.CloseError{Code: websocket.StatusGoingAway, Reason: ClientLost})
	})
	go b.run(func() {
		relay(owner, client, websocket.CloseError{Code: protocol.CloseTryAgainLater, Reason: string(lost)})
	})
	return b
}

// relay copies until from ends. Then it closes to with from's close frame, or with fallback if there was none.
func relay(from, to *socket.Conn, fallback websocket.CloseError) {
	defer from.Abort()
	write := func(kind websocket.MessageType, data []byte) {
		from.SetPaused(true)
		defer from.SetPaused(false)
		_ = to.Write(kind, data) // if to has ended, the other direction closes from
	}
	var err error
	for err == nil {
		err = from.Read(nil, write)
	}
	if closed, ok := errors.AsType[websocket.CloseError](err); ok {
		fallback = closed
	}
	to.Close(fallback.Code, fallback.Reason)
}

func (b *Bridge) run(f func()) {
	f()
	b.mu.Lock()
	b.goroutines--
	last := b.goroutines == 0
	b.mu.Unlock()
	if last {
		b.done()
	}
}

// spawn runs f in a goroutine unless the bridge has ended.
func (b *Bridge) spawn(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.goroutines > 0 {
		b.goroutines++
		go b.run(f)
	}
}

// Drain announces that this node is shutting down. The owner goes on taking commands.
func (b *Bridge) Drain(status protocol.Envelope) {
	b.spawn(func() { _ = b.client.Send(&status) }) // the relay handles a client that is gone
}

// Restart closes the client's socket with code 1012.
func (b *Bridge) Restart() {
	b.spawn(func() { b.client.Close(protocol.CloseRestart, string(protocol.ReasonDraining)) })
}

// Abort closes both connections without a handshake.
func (b *Bridge) Abort() {
	b.client.Abort()
	b.owner.Abort()
}
