package websocket

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/websocket/internal/session"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

const (
	// relayWait is how long a handshake that may open unrecorded waits for a store that serves no other handshake either.
	relayWait = 2 * time.Second
	// markInterval is the time between two attempts to mark the spans.
	markInterval = time.Second
	// maxUnmarked is the number of spans at which no further socket opens unrecorded.
	maxUnmarked = 100_000
)

// unmarkedSpans are the unrecorded spans that wait for their loss markers, even if their sockets have closed.
type unmarkedSpans struct {
	mu      sync.Mutex                    // guards the fields below
	spans   map[sessionSpan]chan struct{} // each channel is closed with the marker
	marking bool                          // markSpans runs
}

type sessionSpan struct {
	session string
	span    session.Span
}

func (u *unmarkedSpans) full() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.spans) >= maxUnmarked
}

// concernsDisk reports whether there is an overload that an unrecorded socket does not add to.
func (o *OverloadError) concernsDisk() bool {
	return o.lacksRoom() || (o != nil && o.Reason == "disk_stalled")
}

// lacksRoom reports whether there is an overload that reading does not add to.
func (o *OverloadError) lacksRoom() bool {
	return o != nil && (o.Reason == "db_size" || o.Reason == "disk_full")
}

// mayOpenUnrecorded reports whether a handshake continues after an error of the store.
func (s *Server) mayOpenUnrecorded(r *http.Request, q request, sess *session.Session, err error) bool {
	leaving := sess.FollowsOnly() || errors.Is(err, transcriptmove.ErrMoving)
	return q.relay && !leaving && r.Context().Err() == nil && !s.unmarked.full()
}

// onUnrecorded returns Session.OnUnrecorded for a request.
func (s *Server) onUnrecorded(q request) func(session.Span) <-chan struct{} {
	switch {
	case !q.relay:
		return nil
	case q.site != nil && q.site.oneConnection && (!q.site.named || q.site.shutOut), q.unlocated():
		// No other socket misses these messages, and recording again would cost the page its backend connection.
		return func(session.Span) <-chan struct{} { return nil }
	}
	id := q.session // the session must not keep the request's memory
	return func(span session.Span) <-chan struct{} { return s.markLater(sessionSpan{id, span}) }
}

// whileStoreResponds returns a context that ends when no handshake has succeeded for relayWait. A store that is only busy keeps it alive.
// A client with a recorded cursor would lose its replay, so it waits as long as an open socket does.
func (s *Server) whileStoreResponds(ctx context.Context, q request) (context.Context, context.CancelFunc) {
	wait := relayWait
	if _, unrecorded := session.SpanOf(q.after); !unrecorded && !q.after.IsZero() {
		wait = max(wait, s.cfg.StoreTimeout)
	}
	openings := s.openings.For(q.session)
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for left := wait; left > 0 && ctxtime.Sleep(ctx, left); {
			left = wait - openings.SinceSuccess()
		}
	}()
	return ctx, cancel
}

// markLater records a span's marker as soon as the store takes it, and then closes the channel.
func (s *Server) markLater(key sessionSpan) <-chan struct{} {
	u := &s.unmarked
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.marking {
		u.marking, u.spans = true, map[sessionSpan]chan struct{}{}
		go s.markSpans()
	}
	if u.spans[key] == nil {
		u.spans[key] = make(chan struct{})
	}
	return u.spans[key]
}

// markSpans runs until all spans are marked, or the server has stopped.
func (s *Server) markSpans() {
	u := &s.unmarked
	for more := true; more && ctxtime.Sleep(s.lifetime, markInterval); {
		u.mu.Lock()
		spans := maps.Clone(u.spans)
		more = len(spans) > 0
		u.marking = more
		u.mu.Unlock()
		if s.cfg.Admit == nil || !s.cfg.Admit().concernsDisk() {
			s.markUntilFailure(spans)
		}
	}
}

func (s *Server) markUntilFailure(spans map[sessionSpan]chan struct{}) {
	group, failed := errgroup.WithContext(s.lifetime)
	group.SetLimit(minOpenings)
	for key, marked := range spans {
		if failed.Err() != nil {
			break
		}
		group.Go(func() error {
			if err := s.mark(key); err != nil {
				return err
			}
			s.unmarked.mu.Lock()
			defer s.unmarked.mu.Unlock()
			delete(s.unmarked.spans, key)
			close(marked)
			return nil
		})
	}
	_ = group.Wait() // the sessions have logged the outage
}

// mark records a span's marker. If another node has the session by now, it leaves that to the client's next handshake, because a new
// transcript here would supersede that node's.
func (s *Server) mark(key sessionSpan) error {
	ctx, cancel := context.WithTimeout(s.lifetime, s.cfg.StoreTimeout)
	defer cancel()
	if s.cfg.Cluster != nil {
		handshake := &http.Request{URL: new(url.URL), Header: http.Header{}}
		if owner, err := s.cfg.Cluster.Owner(handshake.WithContext(ctx), key.session); err != nil || owner != nil {
			return err
		}
	}
	_, _, err := s.shared.MarkSpan(ctx, key.session, key.span)
	return err
}
