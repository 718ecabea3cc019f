package valkeylog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// Kinds of outcome, and states, in the reply of append.lua.
const (
	outcomeRecorded   = 0
	outcomeUnanswered = 2

	stateWaiting  = 1
	stateConflict = 2
	stateFull     = 3
)

var errShape = errors.New("unexpected reply from Valkey")

// decoder reads the nested arrays of a script's reply and keeps the first error.
type decoder struct {
	cipher cipher
	err    error
}

func (d *decoder) note(err error) { d.err = cmp.Or(d.err, err) }

// exactly returns n elements, which are zero if list has another length.
func (d *decoder) exactly(n int, list []valkey.ValkeyMessage) []valkey.ValkeyMessage {
	if len(list) != n {
		d.note(fmt.Errorf("%w: %d elements instead of %d", errShape, len(list), n))
		return make([]valkey.ValkeyMessage, n)
	}
	return list
}

func (d *decoder) list(m valkey.ValkeyMessage) []valkey.ValkeyMessage {
	list, err := m.ToArray()
	d.note(err)
	return list
}

func (d *decoder) number(m valkey.ValkeyMessage) uint64 {
	n, err := m.ToInt64()
	d.note(err)
	return uint64(n)
}

func (d *decoder) text(m valkey.ValkeyMessage) string {
	s, err := m.ToString()
	d.note(err)
	return s
}

func (d *decoder) integer(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	d.note(err)
	return n
}

func (d *decoder) bounds(m valkey.ValkeyMessage) transcript.Bounds {
	b := d.exactly(5, d.list(m))
	return transcript.Bounds{
		Epoch: d.number(b[0]), Oldest: d.number(b[1]), Newest: d.number(b[2]), TrimmedCommands: d.number(b[3]), Jumps: d.text(b[4]),
	}
}

func (d *decoder) commands(m valkey.ValkeyMessage, b transcript.Bounds) (commands []transcript.Command) {
	for _, element := range d.list(m) {
		pair := d.exactly(2, d.list(element))
		commands = append(commands, transcript.Command{Cursor: b.At(d.number(pair[0])), MessageID: d.text(pair[1])})
	}
	return commands
}

func (d *decoder) entry(m valkey.ValkeyMessage) transcript.Entry {
	pair := d.exactly(2, d.list(m))
	cursor, err := protocol.ParseCursor(d.text(pair[0]))
	d.note(err)
	fields := d.exactly(14, d.list(pair[1]))
	value := func(i int) string { return d.text(fields[2*i+1]) }
	e := transcript.Entry{
		Cursor: cursor, Direction: transcript.Direction(value(0)), Type: protocol.Type(value(1)), MessageID: value(2), CausedBy: value(3),
		Generation: d.integer(value(5)), RecordedAt: d.integer(value(6)),
	}
	if payload := value(4); payload != "" {
		e.Payload, err = d.cipher.open(payloadField(&e), payload)
		d.note(err)
	}
	return e
}

func (d *decoder) connections(m valkey.ValkeyMessage) string {
	plain, err := d.cipher.openConnections(d.text(m))
	d.note(err)
	return plain
}

func decodeState(reply []valkey.ValkeyMessage, c cipher) (transcript.State, error) {
	d := decoder{cipher: c}
	reply = d.exactly(5, reply)
	state := transcript.State{Bounds: d.bounds(reply[0]), Queued: int(d.number(reply[1])), Connections: d.connections(reply[3])}
	state.Unanswered = d.commands(reply[2], state.Bounds)
	return state, d.err
}

// memoryReport is what append.lua has found of Valkey's memory.
type memoryReport struct {
	short     bool // over half of maxMemory is in use
	maxMemory int64
}

func decodeReceipt(reply []valkey.ValkeyMessage, entries int, c cipher) (r transcript.Receipt, memory memoryReport, err error) {
	d := decoder{cipher: c}
	reply = d.exactly(10, reply)
	state := d.number(reply[4])
	memory = memoryReport{short: d.number(reply[6]) == 1, maxMemory: int64(d.number(reply[8]))}
	if state == stateFull {
		return r, memory, fmt.Errorf("%w: Valkey is close to its maxmemory, or the session's queued commands fill its transcript", transcript.ErrFull)
	}
	r = transcript.Receipt{Bounds: d.bounds(reply[0]), Connections: d.connections(reply[3]), Conflict: state == stateConflict}
	if r.Conflict {
		return r, memory, d.err
	}
	r.Waiting = state == stateWaiting
	if limit := d.number(reply[5]); limit < unlimited {
		r.MaxBytes = int64(limit)
	}
	r.Outcomes = make([]transcript.Outcome, entries)
	for i, element := range d.exactly(entries, d.list(reply[1])) {
		pair := d.exactly(2, d.list(element))
		kind := d.number(pair[1])
		r.Outcomes[i] = transcript.Outcome{Seq: d.number(pair[0]), Duplicate: kind != outcomeRecorded, Unanswered: kind == outcomeUnanswered}
	}
	r.Claimed = d.commands(reply[2], r.Bounds)
	return r, memory, d.err
}

// decodePermit returns the permit in a reply that decodeReceipt has accepted, if there is one.
func decodePermit(reply []valkey.ValkeyMessage, r transcript.Receipt, sent time.Time) permit {
	if !reply[7].IsArray() {
		return permit{}
	}
	var d decoder
	p := d.exactly(6, d.list(reply[7]))
	return permit{
		from: sent, until: sent.Add(time.Duration(d.number(p[0])) * time.Millisecond), lastSeq: d.number(p[1]), history: d.text(p[2]),
		clockLead: time.Duration(d.number(p[3])) * time.Millisecond, bytes: int64(d.number(p[4])), maxBytes: int64(d.number(p[5])),
		connections: d.text(reply[3]), receipt: r,
	}
}

func decodePage(reply []valkey.ValkeyMessage, c cipher) (transcript.Page, error) {
	d := decoder{cipher: c}
	reply = d.exactly(4, reply)
	page := transcript.Page{Bounds: d.bounds(reply[0]), Connections: d.connections(reply[2])}
	page.Live = slices.Collect(strings.FieldsSeq(d.text(reply[3])))
	for _, element := range d.list(reply[1]) {
		page.Entries = append(page.Entries, d.entry(element))
	}
	if d.err != nil {
		return transcript.Page{}, d.err
	}
	return page, nil
}
