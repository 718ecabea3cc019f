package websocket

import (
	"context"
	"net/http"
	"strconv"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket/internal/scheduler"
	"github.com/aquifer-fleet/aquifer/websocket/internal/session"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const storeFailure = "the transcript store is unavailable"

// ServeHTTP performs the handshake and returns; the session continues in the background.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	status, site := http.StatusSwitchingProtocols, sitesession.FromContext(r.Context())
	if rejected := s.handshake(w, r); rejected != nil {
		status = rejected.status
		onSocket := rejected.body.Reason == protocol.ReasonBackendRefused // as for a socket that is already open
		if site != nil {
			onSocket = r.URL.Query().Get(protocol.ParamOnGap) == protocol.OnGapMessage
		}
		if !onSocket || s.closeWith(w, r, rejected.message()) != nil {
			rejected.write(w)
		}
	}
	if site != nil {
		site.Status = status
	}
	s.handshakes.WithLabelValues(strconv.Itoa(status)).Inc()
}

func (s *Server) handshake(w http.ResponseWriter, r *http.Request) *rejection {
	if !isUpgrade(r) {
		return reject(http.StatusUpgradeRequired, "the request must be a WebSocket upgrade over HTTP/1.1").with("Upgrade", "websocket")
	}
	if rejected := s.identify(w, r); rejected != nil {
		return rejected
	}
	q, rejected := s.parse(r)
	if rejected == nil {
		rejected = s.locateSite(r, &q)
	}
	if !s.accepts(q.raw && s.shared.Holds(q.session)) {
		return drainingRejection()
	}
	if rejected != nil {
		return rejected
	}
	var overload *OverloadError
	if s.cfg.Admit != nil {
		overload = s.cfg.Admit()
	}
	if overload.lacksRoom() && q.readsHistory() {
		overload = nil
	}
	if overload != nil && !overload.concernsDisk() {
		return overloaded(overload)
	}
	q.storeUnusable = q.storeUnusable || overload != nil
	if s.cfg.Cluster != nil && !q.unlocated() {
		if local, rejected := s.route(w, r, &q); !local {
			return rejected
		}
	}
	if overload != nil && !q.relay { // a bridge needs no disk
		return overloaded(overload)
	}
	sess := session.New(s.shared, q.session, s.target(r, q))
	started, rejected := s.start(w, r, q, sess)
	if !started {
		sess.Discard()
	}
	return rejected
}

// start makes the checks that need the store or a slot, and upgrades.
func (s *Server) start(w http.ResponseWriter, r *http.Request, q request, sess *session.Session) (started bool, _ *rejection) {
	var state transcript.State
	var rejected *rejection
	var err error
	if q.site == nil {
		state, rejected, err = s.openOwned(r, &q, sess)
	} else {
		state, rejected, err = s.openSite(w, r, &q, sess)
	}
	if rejected != nil {
		return false, rejected
	}
	if err != nil {
		if r.Context().Err() == nil {
			s.shared.Warn("websocket transcript unavailable", "error", err)
		}
		if !s.mayOpenUnrecorded(r, q, sess, err) {
			return false, unavailable(storeFailure)
		}
	}
	after, ok := q.resume(state.Bounds)
	var until protocol.Cursor
	switch {
	case err != nil || q.site != nil && q.site.shutOut:
		after, state = q.after, transcript.State{}
	case !ok:
		return false, s.reportGap(w, r, q, replayGap(state.Bounds))
	case q.window != window{}:
		sess.Partial = true
		if after, until, err = s.positions(r.Context(), q, state.Bounds); err != nil {
			return false, unavailable(storeFailure)
		}
	}
	return s.upgrade(w, r, q, sess, replay{state, after, until})
}

// replay is what a socket starts with. until is the end of its window, if it has one.
type replay struct {
	state        transcript.State
	after, until protocol.Cursor
}

// upgrade takes a slot, completes the handshake and starts the session.
func (s *Server) upgrade(
	w http.ResponseWriter, r *http.Request, q request, sess *session.Session, from replay,
) (started bool, _ *rejection) {
	place, rejected := s.reserve(q, sess.FollowsOnly())
	if rejected != nil {
		return false, rejected
	}
	var ticket *scheduler.Ticket
	if sess.NeedsTicket(from.state) && !q.readsOnly() {
		if ticket = s.shared.Scheduler.TryJoin(q.upstream.Host); ticket == nil {
			s.release(place)
			return false, s.tooManyWaiting()
		}
	}
	client, err := socket.Accept(w, r, q.sessionOptions(s.options))
	if err != nil {
		ticket.Release()
		s.release(place)
		return false, invalid(err)
	}
	if !q.after.IsZero() {
		s.shared.Metrics.Reconnects.Add(1)
	}
	sess.OnClientLeft = func() { s.vacate(place) }
	sess.Returning, sess.OnUnrecorded = q.resumes(), s.onUnrecorded(q)
	if q.live && q.window.until == nil {
		sess.ShowJobs()
	}
	done := func() { s.release(place) }
	switch {
	case q.window.until != nil:
		sess.StartReading(client, from.after, from.until, from.state, done)
	case q.inbox:
		sess.StartReading(client, from.after, protocol.Cursor{}, from.state, done)
	default:
		sess.Start(client, from.after, from.state, ticket, done)
	}
	s.occupy(place, sess)
	return true, nil
}

// open reads the state of the transcript. If the client returns from an unrecorded span, it moves q's cursor before that span's marker.
func (s *Server) open(ctx context.Context, q *request) (state transcript.State, err error) {
	err = s.callStore(ctx, *q, func(ctx context.Context) (err error) {
		span, unrecorded := session.SpanOf(q.after)
		if !unrecorded || !q.relay {
			state, err = s.cfg.Store.Open(ctx, q.session)
			return err
		}
		var before protocol.Cursor
		if state, before, err = s.shared.MarkSpan(ctx, q.session, span); err == nil {
			q.after, q.epoch = before, nil
		}
		return err
	})
	return state, err
}

// callStore makes a handshake's call to the store.
func (s *Server) callStore(ctx context.Context, q request, call func(context.Context) error) error {
	if q.storeUnusable {
		return transcript.ErrFull
	}
	if q.relay {
		var cancel context.CancelFunc
		ctx, cancel = s.whileStoreResponds(ctx, q)
		defer cancel()
	}
	return s.openings.For(q.session).Do(ctx, call)
}

// resume returns the position after which the replay starts, and false if the client would miss something.
func (q request) resume(b transcript.Bounds) (protocol.Cursor, bool) {
	after, exists := b.Position(q.after)
	if after.IsZero() {
		after = b.At(b.Oldest - 1)
	}
	return after, exists && b.Covers(after) && (q.epoch == nil || *q.epoch == b.Epoch)
}

func (s *Server) reportGap(w http.ResponseWriter, r *http.Request, q request, gap protocol.Envelope) *rejection {
	s.shared.Metrics.Gaps.Add(1)
	if !q.gapMessage {
		return conflict(gap)
	}
	if err := s.closeWith(w, r, gap); err != nil {
		return invalid(err)
	}
	return nil
}

// closeWith upgrades a client only to send it an error, because a browser hides a handshake's response. It fails if the upgrade does.
func (s *Server) closeWith(w http.ResponseWriter, r *http.Request, e protocol.Envelope) error {
	client, err := socket.Accept(w, r, s.options)
	if err != nil {
		return err
	}
	client.Monitor(func() {}, client.Abort)
	_ = client.Send(&e) // a client that has left gets the error at its next handshake
	client.Close(closeFrameFor(e))
	return nil
}
