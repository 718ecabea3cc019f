// Package session runs one client socket: its replay, its backend connection and the recording in between.
//
//	client  -> readClient  -> inbox -> record -> outbox -> forward -> backend
//	backend -> readBackend -> inbox -> record -> merge  -> deliver -> client
//	                                   store ->-'
//
// An idle session has two goroutines, the readers. record, forward and deliver run only while they have work, and each takes
// all the work that is waiting. Every queue is bounded: a full one pauses its reader, except the merge, which drops entries and
// reads them from the store later. Large messages and queues also wait for the memory budget, which all sessions share.
//
// Each socket of an aqueduct.v1 backend has its own backend connection. The sockets of a raw backend share one. The first is
// the holder, which dials and may outlive its client. A later one, on any node that has the store, is a follower: it reads
// events from the transcript and queues commands in it, and becomes the holder when there is none.
package session

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/websocket/internal/budget"
	"github.com/aquifer-fleet/aquifer/websocket/internal/replay"
	"github.com/aquifer-fleet/aquifer/websocket/internal/scheduler"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	// maxQueueLength and maxQueueBytes bound each queue of a session. One message always fits.
	maxQueueLength = 128
	maxQueueBytes  = 256 << 10
)

// Shared is what the sessions of a process have in common.
type Shared struct {
	Store     transcript.Store
	Scheduler *scheduler.Scheduler
	Dialer    socket.Dialer
	// CommandMemory and EventMemory are the memory for large messages from clients and from backends. They may be nil.
	CommandMemory, EventMemory *budget.Pool
	// Blocked reports whether a dial error is permanent.
	Blocked func(error) bool

	HandshakeTimeout, StoreTimeout, ReconnectMax time.Duration
	ReadBatch                                    int

	// SharedStore means that other processes may write to Store.
	SharedStore bool
	// HoldGrace and MaxHeld bound the raw backends' connections that have no client, and HoldBytes and HoldEntries the
	// undelivered messages of each.
	HoldGrace                       time.Duration
	MaxHeld, HoldBytes, HoldEntries int

	Metrics *Metrics
	Logger  *slog.Logger

	generation atomic.Int64
	warnings   ratelog.Limiter
	held       atomic.Int64
	writers    sync.Map // the set of writers that can record
	holders    sync.Map // session ID to *Session
}

// Held returns the number of raw backends' connections that have no client.
func (sh *Shared) Held() int { return int(sh.held.Load()) }

// Holds reports whether this process holds the connection of a raw session.
func (sh *Shared) Holds(session string) bool {
	_, ok := sh.holders.Load(session)
	return ok
}

func (sh *Shared) isLocal(writer string) bool {
	_, ok := sh.writers.Load(writer)
	return ok
}

// Warn logs at most one warning a second for all sessions, which tend to fail together.
func (sh *Shared) Warn(message string, args ...any) {
	if _, ok := sh.warnings.Allow(time.Second); ok {
		sh.Logger.Warn(message, args...) //nolint:sloglint // the callers' messages are constant
	}
}

// Target is a session's backend.
type Target struct {
	URL    string
	Host   string // names the backend for the scheduler, and in logs, which must not show the URL
	Header http.Header
	// Raw means that the backend does not speak aqueduct.v1. It is offered Subprotocols.
	Raw          bool
	Subprotocols []string
}

// Session is one client socket.
type Session struct {
	*Shared
	// OnClientLeft is called when the client's socket is closed and the session continues. It must be set before Start.
	OnClientLeft func()

	id, writer string
	target     Target
	unwatch    func()
	// life ends the store calls on Abort. connecting ends the wait for a backend when the session ends.
	life, connecting        context.Context
	abandon, stopConnecting context.CancelFunc

	mu      sync.Mutex // guards the fields below; never held during I/O
	changed sync.Cond  // broadcast when a queue shrinks or the state changes
	client  *socket.Conn
	backend *socket.Conn // nil while none is connected
	merge   *replay.Merge
	stale   bool // the store has signalled an append before Start

	inbox       []transcript.Entry // received and not yet handed to the store
	commands    load               // in the inbox, being recorded or in the outbox
	events      load               // in the inbox or being recorded
	queued      int                // commands that wait in the store for a backend
	queuedBytes int                // the size of those that this socket has received
	queuedIn    uint64             // their epoch
	claim       bool               // a batch is due even if it is empty
	deferred    bool               // the last batch did not claim, because the outbox was full
	lastClaimed protocol.Cursor    // the last command added to the outbox
	claiming    bool               // a batch that claims commands is in flight
	outbox      []transcript.Entry // claimed and not yet written
	// unanswered are the commands that this socket has claimed and the backend has not answered.
	unanswered map[string]protocol.Cursor
	// unconfirmed and reported are the IDs whose maybe_executed was written, and those whose receipt is confirmed.
	unconfirmed, reported []string
	delivered             protocol.Cursor // the last entry written to the client
	deliveredBytes        int             // since the last heartbeat
	announced             int64           // the generation of the last status connected

	newest           protocol.Cursor // according to the last receipt
	lastID           string          // of the last ack or event recorded
	stored           string          // the transcript's Connections
	shared           connections     // the same, decoded
	edits            []func(*connections)
	edited           int // the number of edits stored
	storeIgnoresSwap bool
	open             bool // the session belongs in connections.Open
	unique, resumes  bool // what the backend's HeaderResume says
	hold
	memory
	room

	recording, forwarding, delivering, dialing bool // which goroutines run
	goroutines                                 int
	done                                       func()

	backingOff     bool // the last backend connection or handshake has failed
	draining       bool
	storeFailed    bool            // nothing more is recorded
	ending         *ending         // nil while the session lives
	firstCause     protocol.Reason // of the first ending, which a later one may replace
	backendClosing bool            // nothing more is claimed or forwarded
	flushed        bool            // the ending is final
}

// load measures a queue.
type load struct{ count, bytes int }

func (l *load) add(e *transcript.Entry)    { l.count, l.bytes = l.count+1, l.bytes+replay.Size(e) }
func (l *load) remove(e *transcript.Entry) { l.count, l.bytes = l.count-1, l.bytes-replay.Size(e) }

// New returns a session that watches its transcript, so that it misses no append after a following Store.Open.
// The caller must call either Start or Discard.
func New(shared *Shared, id string, target Target) *Session {
	s := &Session{Shared: shared, id: id, writer: rand.Text(), target: target}
	s.changed.L = &s.mu
	s.commandLease, s.eventLease = shared.CommandMemory.Lease(), shared.EventMemory.Lease()
	s.life, s.abandon = context.WithCancel(context.Background())
	s.connecting, s.stopConnecting = context.WithCancel(context.Background())
	s.writers.Store(s.writer, nil)
	s.unwatch = shared.Store.Watch(id, s.writer, s.wake)
	return s
}

// Discard releases a session that was not started.
func (s *Session) Discard() {
	s.unwatch()
	s.commandLease.Set(0)
	s.eventLease.Set(0)
	s.writers.Delete(s.writer)
	s.holders.CompareAndDelete(s.id, s)
	s.stopConnecting()
	s.abandon()
}

// Start serves client from a cursor that state covers. The session takes over the ticket, which is nil unless NeedsTicket.
// It calls done when both of its connections are closed and its goroutines have ended.
func (s *Session) Start(client *socket.Conn, after protocol.Cursor, state transcript.State, ticket *scheduler.Ticket, done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.client, s.delivered, s.done = client, after, done
	s.merge = replay.New(after, state.Bounds, maxQueueBytes)
	s.largePages = state.Newest > after.Seq
	if s.stale {
		s.merge.Wake()
	}
	s.queued, s.queuedIn = state.Queued, state.Epoch
	s.stored, s.shared = state.Connections, decodeConnections(state.Connections)
	client.Monitor(func() { s.endClient(clientGone) }, func() { s.endClient(tryAgain(protocol.ReasonSlowReader)) })
	s.spawn(s.readClient)
	s.dialing = true
	if s.target.Raw {
		s.spawn(func() { s.connect(s.follow(ticket), 0) })
	} else {
		s.spawn(func() { s.connect(ticket, 0) })
		for _, c := range state.Unanswered {
			s.reportMaybeExecuted(c)
		}
	}
	s.startDelivery()
}

func (s *Session) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.merge == nil {
		s.stale = true
		return
	}
	s.merge.Wake()
	s.startDelivery()
	if s.open || s.holder || s.target.Raw && s.queued > 0 {
		s.sync()
	}
}

// spawn runs f in a goroutine that the session waits for. s.mu is held.
func (s *Session) spawn(f func()) {
	s.goroutines++
	go func() {
		f()
		s.mu.Lock()
		s.goroutines--
		last := s.goroutines == 0
		s.mu.Unlock()
		if last {
			s.Discard()
			s.done()
		}
	}()
}

// kick starts a worker that is not running, unless the session has finished. The worker calls step with s.mu held until it
// returns false. s.mu is held.
func (s *Session) kick(running *bool, step func() bool) {
	if s.goroutines == 0 {
		return
	}
	*running = true
	s.spawn(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for more := true; more; s.changed.Broadcast() {
			more = step()
			s.account()
		}
		*running = false
	})
}

// unlocked runs f, which does I/O, with s.mu released.
func (s *Session) unlocked(f func()) {
	s.mu.Unlock()
	defer s.mu.Lock()
	f()
}

// await waits until ready returns true. s.mu is held.
func (s *Session) await(ready func() bool) {
	for !ready() {
		s.changed.Wait()
	}
}

// awaitFor is await for at most timeout. It reports whether ready returned true.
func (s *Session) awaitFor(timeout time.Duration, ready func() bool) (ok bool) {
	expired := false
	defer time.AfterFunc(timeout, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		expired = true
		s.changed.Broadcast()
	}).Stop()
	s.await(func() bool { ok = ready(); return ok || expired })
	return ok
}

// pause keeps the reader of conn waiting while full returns true. s.mu is held.
func (s *Session) pause(conn *socket.Conn, full func() bool) {
	conn.SetPaused(true)
	defer conn.SetPaused(false)
	for full() {
		s.changed.Wait()
	}
}
