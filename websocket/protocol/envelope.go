package protocol

import (
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"strconv"
	"unicode/utf8"
)

// Envelope is the shape of every message. Empty fields are omitted on the wire.
type Envelope struct {
	Type      Type   `json:"type,omitempty"`
	State     State  `json:"state,omitempty"`
	MessageID string `json:"message_id,omitempty"`
	// CausedBy is the message_id of the command that an event answers.
	CausedBy string `json:"caused_by,omitempty"`
	StreamID Cursor `json:"stream_id,omitzero"`
	// Payload is any JSON value. The node passes it on byte for byte.
	Payload json.RawMessage `json:"payload,omitempty"`
	Reason  Reason          `json:"reason,omitempty"`
	// Detail explains Reason to a person.
	Detail string `json:"error,omitempty"`
	// Position is the place in the queue for a backend connection, from 1.
	Position int `json:"position,omitempty"`
	// Generation numbers the backend connections of a node's process.
	Generation     int64   `json:"generation,omitempty"`
	RetryAfterMS   int64   `json:"retry_after_ms,omitempty"`
	MaxConnections int     `json:"max_connections,omitempty"`
	ConnectRPS     float64 `json:"connect_rps,omitempty"`
	// Epoch is the transcript's epoch in decimal.
	Epoch string `json:"epoch,omitempty"`
	// Oldest and Newest are the first and the last retained entry, in a replay gap. The status replaying has Oldest if earlier
	// messages were trimmed.
	Oldest Cursor `json:"oldest,omitzero"`
	Newest Cursor `json:"newest,omitzero"`
	// Earlier is the number of retained entries before a partial replay, in the status replaying. That status then has
	// the cursor after which the replay starts as its StreamID.
	Earlier int64 `json:"earlier,omitempty"`
	// Code is the backend's HTTP status in backend_refused, and its close code in a loss marker.
	Code int `json:"code,omitempty"`
	// Subprotocol is the one that a raw backend has selected, in the status connected.
	Subprotocol string `json:"subprotocol,omitempty"`
	// JobID is that of a message of TypeJob or TypeCancel, and of the error for the latter.
	JobID string `json:"job_id,omitempty"`
	// JobUpdate is nil unless the message is of TypeJob.
	*JobUpdate
}

// Parse decodes a message, the body of a rejected handshake or the reason of a 1013 close. It ignores unknown fields and
// does not retain data.
func Parse(data []byte) (Envelope, error) {
	var e Envelope
	err := decode(data, &e)
	return e, err
}

// ParseInbound is Parse for a message that a node receives from a client or a backend. It also ignores the fields that only
// a node sets, whatever their values.
func ParseInbound(data []byte) (Envelope, error) {
	var in struct {
		Type           Type            `json:"type"`
		MessageID      string          `json:"message_id"`
		CausedBy       string          `json:"caused_by"`
		Payload        json.RawMessage `json:"payload"`
		MaxConnections int             `json:"max_connections"`
		ConnectRPS     float64         `json:"connect_rps"`
		JobID          json.RawMessage `json:"job_id"` // other types may have any value there
	}
	err := decode(data, &in)
	e := Envelope{
		Type: in.Type, MessageID: in.MessageID, CausedBy: in.CausedBy, Payload: in.Payload,
		MaxConnections: in.MaxConnections, ConnectRPS: in.ConnectRPS,
	}
	if e.Type == TypeCancel && err == nil && jsonv2.Unmarshal(in.JobID, &e.JobID) != nil {
		err = fmt.Errorf("job_id must be a string, got %.64s", cmp.Or(string(in.JobID), "none"))
	}
	return e, err
}

func decode[T any](data []byte, into *T) error {
	if !utf8.Valid(data) {
		return errors.New("a message must be valid UTF-8")
	}
	// A payload may hold what JavaScript can write: repeated names and escaped lone surrogates.
	err := jsonv2.Unmarshal(data, into, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	if err == nil {
		return nil
	}
	if bad, ok := errors.AsType[*jsonv2.SemanticError](err); ok && bad.JSONPointer != "" {
		return fmt.Errorf("%s has the wrong type or format", bad.JSONPointer.LastToken())
	}
	return errors.New("a message must be one JSON object")
}

// MovesCursor reports whether e is replayed from the transcript: an ack, an event or a loss marker.
func (e *Envelope) MovesCursor() bool {
	return e.Type == TypeAck || e.Type == TypeEvent || e.Type == TypeLoss
}

// CheckClient returns an error unless a client may send e.
func (e *Envelope) CheckClient() error {
	if e.Type != TypeCommand {
		return fmt.Errorf("type must be %q, got %.64q", TypeCommand, e.Type)
	}
	return e.checkRecorded()
}

// CheckBackend returns an error unless a backend may send e.
func (e *Envelope) CheckBackend() error {
	switch e.Type {
	case TypeAck, TypeEvent:
		return e.checkRecorded()
	case TypeCapacity:
		if e.MaxConnections <= 0 && e.ConnectRPS <= 0 {
			return fmt.Errorf("max_connections or connect_rps must be positive, got %d and %v", e.MaxConnections, e.ConnectRPS)
		}
		return nil
	default:
		return fmt.Errorf("type must be %q, %q or %q, got %.64q", TypeAck, TypeEvent, TypeCapacity, e.Type)
	}
}

func (e *Envelope) checkRecorded() error {
	switch {
	case e.MessageID == "":
		return errors.New("message_id is required")
	case len(e.MessageID) > MaxIDBytes:
		return fmt.Errorf("message_id must have at most %d bytes, got %d", MaxIDBytes, len(e.MessageID))
	case len(e.CausedBy) > MaxIDBytes:
		return fmt.Errorf("caused_by must have at most %d bytes, got %d", MaxIDBytes, len(e.CausedBy))
	case len(e.Payload) == 0 && e.Type != TypeAck:
		return errors.New("payload is required")
	}
	return nil
}

// AppendJSON appends the message to b. Unlike encoding/json it copies Payload unchanged, so Payload must be valid JSON.
func (e *Envelope) AppendJSON(b []byte) []byte {
	o := object(append(b, '{'))
	o = o.text("type", string(e.Type)).text("state", string(e.State))
	o = o.text("message_id", e.MessageID).text("caused_by", e.CausedBy).cursor("stream_id", e.StreamID)
	if len(e.Payload) > 0 {
		o = append(append(o.name("payload"), e.Payload...), ',')
	}
	o = o.text("reason", string(e.Reason)).text("error", e.Detail)
	o = o.integer("position", int64(e.Position)).integer("generation", e.Generation).integer("retry_after_ms", e.RetryAfterMS)
	o = o.integer("max_connections", int64(e.MaxConnections))
	if e.ConnectRPS != 0 {
		o = append(strconv.AppendFloat(o.name("connect_rps"), e.ConnectRPS, 'g', -1, 64), ',')
	}
	o = o.text("epoch", e.Epoch).cursor("oldest", e.Oldest).cursor("newest", e.Newest).integer("earlier", e.Earlier)
	o = o.integer("code", int64(e.Code)).text("subprotocol", e.Subprotocol).text("job_id", e.JobID)
	if e.JobUpdate != nil {
		o = e.appendTo(o)
	}
	if last := len(o) - 1; o[last] == ',' {
		o = o[:last]
	}
	return append(o, '}')
}

// object is a JSON object being written. Each member ends with a comma, and empty values are skipped.
type object []byte

func (o object) name(name string) object { return append(append(append(o, '"'), name...), '"', ':') }

func (o object) text(name, value string) object {
	if value == "" {
		return o
	}
	o, _ = jsontext.AppendQuote(o.name(name), value) // invalid UTF-8 is replaced
	return append(o, ',')
}

func (o object) integer(name string, value int64) object {
	if value == 0 {
		return o
	}
	return o.count(name, value)
}

func (o object) cursor(name string, value Cursor) object {
	if value.IsZero() {
		return o
	}
	return append(value.append(append(o.name(name), '"')), '"', ',')
}
