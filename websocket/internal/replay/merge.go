// Package replay orders what one client is sent. It is pure: the caller does the I/O and the locking.
//
// Entries reach a socket in two ways: live, as the result of its own appends, and in pages read from the store. The two overlap
// and race. Entries are numbered without holes, so a Merge accepts only the next number from either source, and asks for a
// read whenever it knows of a higher one. A client that falls behind costs no memory: its live entries are dropped and read again.
package replay

import (
	"errors"
	"strconv"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// Errors after which the merge cannot continue without a loss.
var (
	ErrTrimmed = errors.New("the transcript was trimmed past the client")
	ErrLost    = errors.New("the transcript was lost before the client had all of it")
)

// entryOverhead approximates the memory of a buffered entry beside its strings, in bytes.
const entryOverhead = 128

// Size approximates the memory that an entry takes, in bytes.
func Size(e *transcript.Entry) int {
	return entryOverhead + len(e.MessageID) + len(e.CausedBy) + len(e.Payload)
}

// Merge yields the backend entries that follow a cursor, each once and in order, with notices in between.
type Merge struct {
	// Commands makes it yield the commands too.
	Commands bool

	limit   int             // bytes buffered at which live entries are dropped
	tail    protocol.Cursor // the last entry accepted
	newest  uint64          // the highest number known in tail's epoch
	stale   bool            // the store may hold entries beyond newest
	bounded bool            // newest does not grow
	entries []transcript.Entry
	bytes   int
	notices []notice

	replayEnd protocol.Cursor // the newest entry at the handshake
	// current has the jumps of tail's epoch, and previous those of the epoch before, whose entries may still be buffered.
	current, previous transcript.Bounds
}

// notice is an unrecorded message that must not overtake the entries up to after.
type notice struct {
	after   protocol.Cursor
	message protocol.Envelope
}

// Request is a read that the merge needs.
type Request struct {
	After  protocol.Cursor
	newest uint64 // known to exist when the request was made
}

// New returns a merge that starts after a cursor that bounds covers. It buffers about limit bytes of live entries.
func New(after protocol.Cursor, bounds transcript.Bounds, limit int) *Merge {
	m := &Merge{limit: limit, tail: after, newest: bounds.Newest, replayEnd: bounds.At(bounds.Newest), current: bounds}
	replaying := epochStatus(protocol.StateReplaying, bounds)
	if bounds.Oldest > 1+bounds.TrimmedCommands {
		replaying.Oldest = bounds.StreamID(bounds.At(bounds.Oldest))
	}
	m.NotifyAfter(after, replaying)
	m.Notify(epochStatus(protocol.StateReplayComplete, bounds))
	return m
}

// ReportStart adds to the status replaying where the replay starts. It must directly follow New.
func (m *Merge) ReportStart() {
	replaying := &m.notices[0].message
	replaying.StreamID = m.tail
	replaying.Earlier = int64(max(m.tail.Seq+1, m.current.Oldest) - m.current.Oldest)
}

// EndAtReplay makes the merge ignore the entries after those that New was given.
func (m *Merge) EndAtReplay() { m.bounded = true }

func epochStatus(state protocol.State, b transcript.Bounds) protocol.Envelope {
	return protocol.Envelope{Type: protocol.TypeStatus, State: state, Epoch: strconv.FormatUint(b.Epoch, 10)}
}

// Newest returns the newest position known.
func (m *Merge) Newest() protocol.Cursor { return protocol.Cursor{Epoch: m.tail.Epoch, Seq: m.newest} }

// StreamID returns the cursor that the client gets for a position. The messages of Next have positions.
func (m *Merge) StreamID(position protocol.Cursor) protocol.Cursor {
	return m.current.StreamID(m.previous.StreamID(position))
}

// Replaying reports whether entries from before the handshake are yet to be read.
func (m *Merge) Replaying() bool { return m.tail.Compare(m.replayEnd) < 0 }

// Complete reports whether every known entry has been read.
func (m *Merge) Complete() bool { return m.tail.Seq >= m.newest }

// Bytes returns the size of the buffered entries.
func (m *Merge) Bytes() int { return m.bytes }

// Discard frees the buffered entries of a client that has left. The caller must not call Next afterwards.
func (m *Merge) Discard() { m.entries, m.bytes = nil, 0 }

// Rewind frees the buffered entries, which a later request reads again. It reports whether there were any to free.
func (m *Merge) Rewind() bool {
	if len(m.entries) == 0 || m.entries[0].Cursor.Epoch != m.tail.Epoch { // the store no longer has an earlier epoch
		return false
	}
	m.tail.Seq = m.entries[0].Cursor.Seq - 1
	m.Discard()
	return true
}

// Notices returns how many notices are waiting.
func (m *Merge) Notices() int { return len(m.notices) }

// Notify queues a message behind every entry known.
func (m *Merge) Notify(message protocol.Envelope) { m.NotifyAfter(m.Newest(), message) }

// NotifyAfter queues a message behind the entry at a known cursor and behind all earlier notices. A queue position replaces
// one that is still waiting to be sent.
func (m *Merge) NotifyAfter(after protocol.Cursor, message protocol.Envelope) {
	if n := len(m.notices); n > 0 && message.State == protocol.StateWaiting && m.notices[n-1].message.State == protocol.StateWaiting {
		m.notices[n-1].message = message
		return
	}
	m.notices = append(m.notices, notice{after, message})
}

// Wake notes that another writer may have appended.
func (m *Merge) Wake() { m.stale = true }

// Live takes the entries that an append has recorded and the bounds after it.
func (m *Merge) Live(bounds transcript.Bounds, entries []transcript.Entry) error {
	if err := m.observe(bounds); err != nil {
		return err
	}
	if m.bytes < m.limit {
		m.accept(entries)
	}
	return nil
}

// Request returns the read to make when Next has nothing, if one is needed. Its result goes to Page.
func (m *Merge) Request() (Request, bool) {
	needed := m.stale && !m.bounded || m.tail.Seq < m.newest
	m.stale = false
	return Request{m.tail, m.newest}, needed
}

// Page takes the result of a request.
func (m *Merge) Page(r Request, page transcript.Page) error {
	if err := m.observe(page.Bounds); err != nil {
		return err
	}
	m.accept(page.Entries)
	switch {
	case m.tail != r.After, m.bounded && m.Complete():
		return nil
	case page.Epoch == m.tail.Epoch && m.tail.Seq < page.Newest:
		return ErrTrimmed
	case m.tail.Seq < r.newest:
		return ErrLost
	}
	return nil
}

// observe learns how far the transcript goes. A client that has all of the old epoch continues in a new one.
func (m *Merge) observe(b transcript.Bounds) error {
	if b.Epoch > m.tail.Epoch {
		if m.tail.Seq < m.newest {
			return ErrLost
		}
		m.Notify(epochStatus(protocol.StateReplayComplete, b))
		m.tail, m.newest = b.At(0), 0
		m.previous, m.current = m.current, b
	}
	if b.Epoch == m.tail.Epoch {
		if known := b.At(min(m.newest, b.Newest)); b.StreamID(known) != m.current.StreamID(known) {
			return ErrLost // the store went back in time, and another writer has reused the position
		}
		if b.Newest > m.newest && !m.bounded {
			m.newest, m.current = b.Newest, b
		}
	}
	if b.TrimmedCommands > 0 && b.Covers(m.tail) {
		m.tail.Seq = max(m.tail.Seq, b.Oldest-1)
	}
	return nil
}

func (m *Merge) accept(entries []transcript.Entry) {
	for i := range entries {
		e := &entries[i]
		if e.Cursor.Epoch != m.tail.Epoch || e.Cursor.Seq != m.tail.Seq+1 || m.bounded && m.Complete() {
			continue
		}
		m.tail = e.Cursor
		if e.Direction == transcript.FromBackend || m.Commands {
			m.entries = append(m.entries, *e)
			m.bytes += Size(e)
		}
	}
}

// Ready reports whether Next has a message.
func (m *Merge) Ready() bool {
	return len(m.entries) > 0 || len(m.notices) > 0 && m.due(m.notices[0].after)
}

// NextID returns the message_id of the entry that Next would return, or "" if it would return none.
func (m *Merge) NextID() string {
	if len(m.entries) == 0 || (len(m.notices) > 0 && m.due(m.notices[0].after)) {
		return ""
	}
	return m.entries[0].MessageID
}

// Next returns the next message for the client, if one is ready.
func (m *Merge) Next() (protocol.Envelope, bool) {
	if len(m.notices) > 0 && m.due(m.notices[0].after) {
		return shift(&m.notices).message, true
	}
	if len(m.entries) == 0 {
		return protocol.Envelope{}, false
	}
	e := shift(&m.entries)
	m.bytes -= Size(&e)
	return e.Envelope(), true
}

// due reports whether Next has returned every entry up to a cursor.
func (m *Merge) due(after protocol.Cursor) bool {
	if len(m.entries) > 0 {
		return after.Compare(m.entries[0].Cursor) < 0
	}
	return after.Compare(m.tail) <= 0
}

// shift removes the first element. An empty queue holds no memory.
func shift[T any](queue *[]T) T {
	first := (*queue)[0]
	clear((*queue)[:1])
	if *queue = (*queue)[1:]; len(*queue) == 0 {
		*queue = nil
	}
	return first
}
