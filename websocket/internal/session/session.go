// Package session runs one client socket: its replay, its backend connection and the recording in between.
//
//	client.read  -> recorder.inbox -> recorder.record -> outbox       -> backend.forward
//	backend.read -> recorder.inbox -> recorder.record -> client.merge -> client.deliver
//	                                              store ->-'
//
// A Session connects these parts:
//
//	client    reads commands from the client's socket, and delivers entries and notices to it
//	backend   dials, reads events and forwards commands
//	recorder  appends both directions to the transcript, and passes on what is recorded
//	tracker   stores which backend connections are open, and whose, and marks those that may have lost messages
//	holder    keeps a raw backend's connection for followers and for a client that may return
//	follower  uses another socket's connection to a raw backend
//	liveJobs  reads the responses of the session's live jobs, if the client has asked for them
//	bypass    relays both directions while the store is unavailable, if the client has asked for that
//
// The capitalized methods of a part are all that the others may use. One monitor guards all parts, because a recorded batch must
// reach the client, the outbox and the stored state in one step. The caller of a capitalized method holds the monitor, unless
// its comment says otherwise. A method that "blocks" releases the monitor meanwhile, so any state may have changed afterwards.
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
	"crypto/rand"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/internal/scheduler"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// Target is a session's backend.
type Target struct {
	URL    string
	Host   string // names the backend for the scheduler, and in logs, which must not show the URL
	Header http.Header
	// Raw means that the backend does not speak aqueduct.v1. It is offered Subprotocols.
	Raw          bool
	Subprotocols []string
	Site         Site
	Tenant       transcript.Tenant
	// Owner is the socket's, and Default means that the operator has chosen the backend. Both are zero at a site.
	Owner   Owner
	Default bool
}

// Session is one client socket. Its exported methods are safe for concurrent use.
type Session struct {
	// OnClientLeft is called when the client's socket is closed and the session continues. It must be set before Start.
	OnClientLeft func()
	// Returning means that the client has had an earlier socket. It must be set before Start.
	Returning bool
	// Partial means that the client has asked for a part of the history. It must be set before Start.
	Partial bool
	// OnUnrecorded, if set before Start, lets the session continue without the store. It must not block, and returns a channel that
	// is closed once MarkSpan has succeeded.
	OnUnrecorded func(Span) (marked <-chan struct{})

	env
	client   *client
	backend  *backend
	recorder *recorder
	tracker  *tracker
	holder   *holder
	unwatch  func()
	renewal  *time.Timer // nil until the session starts

	openingAt      int64 // the joins.OpeningAt that Join has stored, or 0
	defaultBackend bool  // see Target.Default
}

// New returns a session that watches its transcript, so that it misses no append after a following Store.Open.
// The caller must call either Start or Discard.
func New(shared *Shared, id string, target Target) *Session {
	s := &Session{Shared: shared, id: id, writer: rand.Text(), raw: target.Raw, site: target.Site, tenant: target.Tenant}
	if h := shared.holderOf(id); h != nil {
		s.followsOnly = s.raw && h.Draining()
	}
	s.defaultBackend = target.Default
	s.connectParts(target)
	s.mon.Init(s.recorder.Account)
	s.life.Init(&s.mon, s.shutDown, s.holder.Review)
	s.recorder.Open()
	s.unwatch = shared.Store.Watch(id, s.writer, s.wake)
	shared.latest.Store(id, s)
	return s
}

func (s *Session) connectParts(target Target) {
	e, out, lag := &s.env, &outbox{expectAnswers: !s.raw}, new(backlog)
	c, b, r, t, h := new(client), new(backend), new(recorder), new(tracker), new(holder)
	f := &follower{env: e, client: c, tracker: t, holder: h, backlog: lag}
	*c = client{env: e, recorder: r, tracker: t, holder: h, backlog: lag}
	*b = backend{env: e, client: c, recorder: r, tracker: t, holder: h, follower: f, outbox: out, backlog: lag, target: target}
	*r = recorder{env: e, client: c, backend: b, tracker: t, outbox: out, backlog: lag}
	*t = tracker{env: e, backend: b, recorder: r, holder: h, owner: target.Owner}
	*h = holder{env: e, backend: b, recorder: r, tracker: t, backlog: lag}
	s.bypass = &bypass{env: e, client: c, backend: b, recorder: r, holder: h, outbox: out}
	s.client, s.backend, s.recorder, s.tracker, s.holder = c, b, r, t, h
}

// Discard releases a session that was not started.
func (s *Session) Discard() {
	s.latest.CompareAndDelete(s.id, s)
	s.unwatch()
	s.dropAdopted()
	s.cancelOpening()
	s.recorder.Close()
	s.holder.Unregister()
	s.life.Cancel()
	if s.renewal != nil {
		s.renewal.Stop()
	}
}

// NeedsTicket reports whether a session that starts from state will dial at once.
func (s *Session) NeedsTicket(state transcript.State) bool {
	return !s.atSite() && s.adopted.Load() == nil && (!s.raw || decodeConnections(state.Connections).Holder == "")
}

// Start serves conn from a cursor that state covers. The session takes over the ticket, which is nil unless NeedsTicket.
// It calls done when both of its connections are closed and its goroutines have ended. With a zero state, it starts unrecorded.
func (s *Session) Start(conn *socket.Conn, after protocol.Cursor, state transcript.State, ticket *scheduler.Ticket, done func()) {
	s.mon.Lock()
	defer s.mon.Unlock()
	s.mon.OnFinish(func() {
		s.Discard()
		done()
	})
	s.recorder.Start(state)
	s.tracker.Start(state.Connections)
	s.client.Start(conn, after, state.Bounds, s.Partial, s.OnClientLeft)
	s.bypass.Allow(s.OnUnrecorded, s.Returning)
	if state.Bounds == (transcript.Bounds{}) {
		s.bypass.Start(after)
	} else {
		s.startRenewals(state.Epoch)
	}
	if !after.IsZero() {
		s.bypass.ReportLoss(cause{Reason: protocol.ReasonStoreUnavailable}) // in place of the replay
	}
	if d := s.adopted.Load(); d != nil {
		ticket = d.ticket
	}
	s.backend.Start(ticket, s.Returning)
	if !s.raw {
		s.client.ReportMaybeExecuted(state.Unanswered...)
	}
	s.client.StartDelivery()
}

// wake is called by the store when another writer has appended.
func (s *Session) wake() {
	s.mon.Lock()
	defer s.mon.Unlock()
	s.client.Wake()
	s.syncIfWriting()
}

func (s *Session) syncIfWriting() {
	if s.tracker.IsOpen() || s.holder.Active() || s.raw && s.recorder.HasQueued() {
		s.recorder.Sync()
	}
}

// Drain announces that the node is shutting down. It then rejects the commands that a later socket can send again.
func (s *Session) Drain(status protocol.Envelope) {
	s.mon.Lock()
	defer s.mon.Unlock()
	s.client.Drain(status)
	s.holder.Drain()
}

// Restart ends the session with close code 1012.
func (s *Session) Restart() { s.end(restarting) }

// Abort ends the session without waiting for its peers or the store.
func (s *Session) Abort() {
	s.end(clientGone)
	s.life.Cancel()
	s.client.Abort()
	s.backend.Abort()
}

func (s *Session) end(e ending) {
	s.mon.Lock()
	defer s.mon.Unlock()
	s.life.End(e)
}

// shutDown empties the queues in the direction of the traffic, and closes each connection when nothing is left for it.
func (s *Session) shutDown() {
	linger := time.AfterFunc(lingerTimeout, s.Abort)
	defer linger.Stop()
	patience := time.AfterFunc(s.StoreTimeout, s.life.StopOutlasting)
	defer patience.Stop()
	s.mon.Lock()
	defer s.mon.Unlock()
	s.recorder.StartRecording() // of the commands that it has withheld
	s.mon.Await(func() bool { return !s.backend.Busy() && s.recorder.CommandsSettled() })
	s.backend.Close()
	if s.raw {
		s.holder.Resign()
	}
	s.client.Close()
}
