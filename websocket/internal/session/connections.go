package session

import (
	"encoding/json"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// connections is the stored state of a session's backend connections. All sockets of the session, on all nodes, change it by
// compare-and-swap. It is the only channel between them beside the transcript's entries.
type connections struct {
	// Open has the writers whose backend connection has no recorded end. A writer adds itself before it dials. The value is
	// false while another writer doubts that it is alive.
	Open map[string]bool `json:"open,omitempty"`
	// Lost is a loss whose marker is left to the next backend connection.
	Lost cause `json:"lost,omitzero"`

	// Span is the last one that has its marker, which follows the stream ID BeforeSpan.
	Span       Span            `json:"span,omitempty"`
	BeforeSpan protocol.Cursor `json:"before_span,omitzero"`

	// Holder is the writer that may connect to a raw backend. Term counts the holders.
	Holder string `json:"holder,omitempty"`
	Term   int    `json:"term,omitempty"`
	// Generation and Subprotocol describe the holder's connection while it has one.
	Generation  int64  `json:"generation,omitempty"`
	Subprotocol string `json:"subprotocol,omitempty"`
	// Asked counts the followers' heartbeats, and Answered those that the holder has seen.
	Asked    int `json:"asked,omitempty"`
	Answered int `json:"answered,omitempty"`
	// AskedAt is the Unix millisecond of the first unanswered heartbeat, which may be that of an earlier socket.
	AskedAt int64 `json:"asked_at,omitempty"`
	// AskedBy is the writer of the last heartbeat.
	AskedBy string `json:"asked_by,omitempty"`
	// Delivered is how far the follower of the last heartbeat has come.
	Delivered protocol.Cursor `json:"delivered,omitzero"`
	// ClientClose is the close frame with which a follower's client has ended the holder's connection.
	ClientClose cause `json:"client_close,omitzero"`
	// BackendClose is the close frame with which a raw backend has ended the session for good.
	BackendClose cause `json:"backend_close,omitzero"`

	Joins joins `json:"joins,omitzero"`

	Owner Owner `json:"owner,omitzero"`
	// Host is the first host that has used a site's session at its session_path.
	Host string `json:"host,omitempty"`
	// OtherHosts have used that session too, each in a transcript of its own.
	OtherHosts []string `json:"other_hosts,omitempty"`

	markers     []transcript.Entry // recorded atomically with the change
	dropsQueued bool               // the change claims the queued commands, and nobody forwards them
}

// cause is why a backend connection has ended. Code and Detail are those of its close frame, or Detail describes an invalid message.
type cause struct {
	Reason protocol.Reason `json:"reason,omitempty"`
	Code   int             `json:"code,omitempty"`
	Detail string          `json:"error,omitempty"`
}

// refusesCredentials reports whether the close code is 4401 or 4403, after which a client may return with other credentials.
func (c cause) refusesCredentials() bool {
	return response{status: c.Code - protocol.CloseRefusedBase}.refused()
}

func closedBy(frame websocket.CloseError) cause {
	return cause{Reason: protocol.ReasonBackendClosed, Code: int(frame.Code), Detail: frame.Reason}
}

func (c cause) marker() transcript.Entry {
	return transcript.Marker(protocol.Envelope{Reason: c.Reason, Code: c.Code, Detail: c.Detail}, time.Now())
}

// mark records a loss marker.
func (c *connections) mark(why cause) {
	c.markers = append(c.markers, why.marker())
}

// markLost records the pending marker, if there is one.
func (c *connections) markLost() {
	if c.Lost.Reason != "" {
		c.mark(c.Lost)
	}
	c.Lost = cause{}
}

// dropDoubted turns the connections of doubted writers into a pending marker.
func (c *connections) dropDoubted() {
	for writer, confirmed := range c.Open {
		if !confirmed {
			delete(c.Open, writer)
			c.Lost = cause{Reason: protocol.ReasonRecordingInterrupted}
		}
	}
}

// ask adds a writer's heartbeat.
func (c *connections) ask(writer string) {
	if c.Asked == c.Answered {
		c.AskedAt = time.Now().UnixMilli()
	}
	c.Asked++
	c.AskedBy = writer
}

// overdue reports whether the holder has left a heartbeat unanswered for too long. It lets a client take over even if none of
// its sockets lasts that long.
func (c *connections) overdue() bool {
	return c.Asked > c.Answered && time.Since(time.UnixMilli(c.AskedAt)) >= heartbeat
}

func (c *connections) encode() string {
	data, _ := json.Marshal(c) // cannot fail
	if string(data) == "{}" {
		return ""
	}
	return string(data)
}

// IsLive reports whether a transcript's Connections name a backend connection without a recorded end.
func IsLive(stored string) bool {
	c := decodeConnections(stored)
	return c.isLive()
}

func (c *connections) isLive() bool { return len(c.Open) > 0 || c.Holder != "" }

func decodeConnections(stored string) (c connections) {
	if stored != "" && json.Unmarshal([]byte(stored), &c) != nil {
		return connections{Lost: cause{Reason: protocol.ReasonRecordingInterrupted}}
	}
	if c.BackendClose.refusesCredentials() { // stored by an earlier release
		c.Lost, c.BackendClose = c.BackendClose, cause{}
	}
	return c
}
