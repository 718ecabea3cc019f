package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// The kinds of backend, which are also their paths.
const (
	backendResends = "resends"
	backendForgets = "forgets"
	backendRaw     = "raw"
)

const feedInterval = 200 * time.Millisecond

// feedEvent is the payload of a feed's event.
type feedEvent struct {
	Number int       `json:"number"`
	Opened time.Time `json:"opened"` // when the event's connection was opened
}

// feed is a WebSocket backend that sends numbered events and counts the commands that it gets. It is safe for concurrent use.
type feed struct {
	mu       sync.Mutex // guards commands
	commands map[string]int
	// lastSent has the number of each connection's newest event, by its Opened in Unix nanoseconds.
	lastSent sync.Map
}

// ServeHTTP serves one connection until it ends.
func (f *feed) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	kind, event := r.URL.Path[1:], feedEvent{Opened: time.Now()}
	if kind == backendResends {
		w.Header().Set(protocol.HeaderResume, "true")
		event.Number, _ = strconv.Atoi(r.Header.Get(protocol.HeaderLastMessageID)) // The first connection has none.
	}
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{protocol.Subprotocol}})
	if err != nil {
		return
	}
	var reader sync.WaitGroup
	defer reader.Wait()
	defer conn.CloseNow() //nolint:errcheck // the node may have closed it
	reader.Go(func() { f.readCommands(r.Context(), conn, kind) })
	for err == nil && ctxtime.Sleep(r.Context(), feedInterval) {
		event.Number++
		message, _ := json.Marshal(event) // A feedEvent always encodes.
		if kind != backendRaw {
			e := protocol.Envelope{Type: protocol.TypeEvent, MessageID: fmt.Sprint(event.Number), Payload: message}
			message = e.AppendJSON(nil)
		}
		if err = conn.Write(r.Context(), websocket.MessageText, message); err == nil {
			f.lastSent.Store(event.Opened.UnixNano(), event.Number)
		}
	}
}

func (f *feed) readCommands(ctx context.Context, conn *websocket.Conn, kind string) {
	for {
		_, payload, err := conn.Read(ctx)
		if err != nil {
			return
		}
		if kind != backendRaw {
			e, _ := protocol.Parse(payload) // An invalid command shows as a missing one.
			payload = e.Payload
		}
		f.mu.Lock()
		f.commands[string(payload)]++
		f.mu.Unlock()
	}
}

// executions returns how often the command with a payload has arrived.
func (f *feed) executions(payload string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.commands[payload]
}
