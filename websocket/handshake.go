package websocket

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	"github.com/aquifer-fleet/aquifer/internal/transcriptmove"
	"github.com/aquifer-fleet/aquifer/websocket/internal/scheduler"
	"github.com/aquifer-fleet/aquifer/websocket/internal/session"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// ServeHTTP performs the handshake and returns; the session continues in the background.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	status := http.StatusSwitchingProtocols
	if rejected := s.handshake(w, r); rejected != nil {
		status = rejected.status
		rejected.write(w)
	}
	s.handshakes.WithLabelValues(strconv.Itoa(status)).Inc()
}

func (s *Server) handshake(w http.ResponseWriter, r *http.Request) *rejection {
	if !isUpgrade(r) {
		return reject(http.StatusUpgradeRequired, "the request must be a WebSocket upgrade over HTTP/1.1").with("Upgrade", "websocket")
	}
	q, rejected := s.parse(r)
	if !s.accepts(q.raw && s.shared.Holds(q.session)) {
		return drainingRejection()
	}
	if rejected != nil {
		return rejected
	}
	var overload *Overload
	if s.cfg.Admit != nil {
		overload = s.cfg.Admit()
	}
	if q.diskFull = overload.concernsDisk(); overload != nil && !q.diskFull {
		return overloaded(overload)
	}
	if s.cfg.Cluster != nil {
		if local, rejected := s.route(w, r, q); !local {
			return rejected
		}
	}
	if q.diskFull && !q.relay { // a bridge needs no disk
		return overloaded(overload)
	}
	target := session.Target{
		URL: q.upstream.String(), Host: q.upstream.Host, Header: forwardedHeader(r.Header), Raw: q.raw, Subprotocols: q.subprotocols,
	}
	target.Header.Set(protocol.HeaderSessionID, q.session)
	sess := session.New(s.shared, q.session, target)
	started, rejected := s.start(w, r, q, sess)
	if !started {
		sess.Discard()
	}
	return rejected
}

// start makes the checks that need the store or a slot, and upgrades.
func (s *Server) start(w http.ResponseWriter, r *http.Request, q request, sess *session.Session) (started bool, _ *rejection) {
	state, err := s.open(r.Context(), &q)
	if err != nil {
		if r.Context().Err() == nil {
			s.shared.Warn("websocket transcript unavailable", "error", err)
		}
		leaving := sess.FollowsOnly() || errors.Is(err, transcriptmove.ErrMoving)
		if !q.relay || leaving || r.Context().Err() != nil || s.unmarked.full() {
			return false, unavailable("the transcript store is unavailable")
		}
	}
	after, ok := q.resume(state.Bounds)
	if err != nil {
		after, state = q.after, transcript.State{}
	} else if !ok {
		return false, s.reportGap(w, r, q, replayGap(state.Bounds))
	}
	place, rejected := s.reserveFor(sess.FollowsOnly())
	if rejected != nil {
		return false, rejected
	}
	var ticket *scheduler.Ticket
	if sess.NeedsTicket(state) {
		if ticket = s.shared.Scheduler.TryJoin(q.upstream.Host); ticket == nil {
			s.release(place)
			return false, atCeiling("websocket_waiting", "too many sockets wait for a backend connection", s.cfg.MaxWaiting)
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
	if q.relay {
		sess.OnUnrecorded = func(span session.Span) <-chan struct{} { return s.markLater(sessionSpan{q.session, span}) }
	}
	sess.Start(client, after, state, ticket, func() { s.release(place) })
	s.occupy(place, sess)
	return true, nil
}

// open reads the state of the transcript. If the client returns from an unrecorded span, it moves q's cursor before that span's marker.
func (s *Server) open(ctx context.Context, q *request) (state transcript.State, err error) {
	if q.diskFull {
		return state, transcript.ErrFull
	}
	if q.relay {
		var cancel context.CancelFunc
		ctx, cancel = s.whileStoreResponds(ctx, q.after)
		defer cancel()
	}
	err = s.openings.Do(ctx, func(ctx context.Context) (err error) {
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
	client, err := socket.Accept(w, r, s.options)
	if err != nil {
		return invalid(err)
	}
	client.Monitor(func() {}, client.Abort)
	_ = client.Send(&gap) // a client that has left learns of the gap at its next handshake
	client.Close(protocol.CloseReplayGap, string(protocol.ReasonReplayGap))
	return nil
}
