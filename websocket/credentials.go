package websocket

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket/internal/scheduler"
	"github.com/aquifer-fleet/aquifer/websocket/internal/session"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// A gateway can name the user in any header, so everything that the backend receives is a credential, except for the
// headers and cookies that are known to describe only a request, a device or a network path.
var (
	anonymousHeader = regexp.MustCompile(`^(` +
		`Accept(-.*)?|Cache-Control|Pragma|Date|Dnt|Priority|Referer|User-Agent|Sec-(Ch-.*|Fetch-.*|Gpc)|` +
		`Via|Forwarded|Cdn-Loop|(X|Fly)-Forwarded-(For|Port|Proto|Scheme|Server|Ssl)|X-Original-Forwarded-For|` +
		`.*-(Real|Client|Connecting)-Ip|Cf-(Ray|Ipcountry|Visitor)|Fly-Region|Cloudfront-Viewer-.*|X-Amz-Cf-Id|` +
		`X-Azure-Ref|X-Envoy-(Attempt-Count|Expected-Rq-Timeout-Ms|External-Address)|X-Request-Start|` +
		`(.*-)?(Request|Correlation|Trace)-?[Ii]d|(Fly-)?Trace(parent|state)|Baggage|B3|X-B3-.*|X-Datadog-.*|` +
		`X-Cloud-Trace-Context|Sentry-Trace)$`)
	anonymousCookie = regexp.MustCompile(`^(_ga(_[A-Z0-9]+)?|_gid|_gat|_fbp|_dd_s|__cf_bm|AWSALB(TG)?(CORS)?)=`)
)

// ownerHashDigits keeps the stored state short, because every batch compares it.
const ownerHashDigits = 32

// ownerOf hashes what a backend can know of a socket's user. header includes the session's ID, which salts the hash.
func ownerOf(q request, header http.Header) session.Owner {
	parts := []string{q.upstream.User.String(), q.upstream.RawQuery, strings.Join(q.subprotocols, ",")}
	for _, name := range slices.Sorted(maps.Keys(header)) {
		values := header[name]
		if name == "Cookie" {
			values = slices.DeleteFunc(strings.Split(strings.Join(values, "; "), "; "), anonymousCookie.MatchString)
			slices.SortStableFunc(values, func(a, b string) int { return strings.Compare(cookieName(a), cookieName(b)) })
		}
		if len(values) > 0 && !anonymousHeader.MatchString(name) {
			parts = append(parts, name, strings.Join(values, "\n"))
		}
	}
	backend := url.URL{Scheme: q.upstream.Scheme, Host: q.upstream.Host, Path: q.upstream.Path}
	return session.Owner{
		Credentials: sitesession.Hash(parts...)[:ownerHashDigits],
		Backend:     sitesession.Hash(q.session, backend.String())[:ownerHashDigits],
	}
}

func cookieName(pair string) string {
	name, _, _ := strings.Cut(pair, "=")
	return name
}

// isDefault reports whether a URL is the operator's default backend, which a bridge names like any other.
func (s *Server) isDefault(backend *url.URL) bool {
	configured, err := url.Parse(s.cfg.DefaultUpstream)
	return err == nil && configured.String() == backend.String()
}

// openOwned is open for /websocket. A socket with other credentials than the session's gets nothing of the transcript,
// and changes nothing, until the backend has accepted them.
func (s *Server) openOwned(r *http.Request, q *request, sess *session.Session) (transcript.State, *rejection, error) {
	var state transcript.State
	err := s.callStore(r.Context(), *q, func(ctx context.Context) (err error) {
		state, err = s.cfg.Store.Open(ctx, q.session)
		return err
	})
	if err == nil && q.readsOnly() {
		rejected, err := s.checkReader(r.Context(), *q, sess, state)
		return state, rejected, err
	}
	owned := sess.Owns(state)
	if _, unrecorded := session.SpanOf(q.after); err != nil || owned && !unrecorded {
		return state, nil, err
	}
	if !owned {
		ticket, rejected := s.checkCredentials(r.Context(), *q, sess, state)
		if rejected != nil {
			return state, rejected, nil
		}
		err = sess.Replace(r.Context(), state, ticket)
	}
	if err == nil {
		state, err = s.open(r.Context(), q)
	}
	if errors.Is(err, session.ErrOtherBackend) || err == nil && sess.Excluded(state) {
		return state, unavailable("another socket has taken the session"), nil
	}
	return state, nil, err
}

// checkReader decides whether a socket without a backend may read a transcript. New credentials may page back if the
// backend accepts them, which leaves the session to its other sockets.
func (s *Server) checkReader(
	ctx context.Context, q request, sess *session.Session, state transcript.State,
) (rejected *rejection, _ error) {
	var allowed bool
	err := s.callStore(ctx, q, func(ctx context.Context) (err error) {
		allowed, err = sess.MayRead(ctx, state)
		return err
	})
	switch {
	case allowed || err != nil:
		return nil, err
	case q.inbox:
		rejected = reject(http.StatusForbidden, "backend=none needs the credentials that the session's backend has got")
		rejected.body.Code = rejected.status
		return rejected, nil
	}
	ticket, rejected := s.checkCredentials(ctx, q, sess, state)
	ticket.Release()
	return rejected, nil
}

// checkCredentials makes the client's handshake at the backend, at the scheduler's pace, and leaves the connection to
// sess. It returns the connection's ticket.
func (s *Server) checkCredentials(
	ctx context.Context, q request, sess *session.Session, state transcript.State,
) (_ *scheduler.Ticket, rejected *rejection) {
	if !sess.MayReplace(state) {
		return nil, reject(http.StatusBadRequest, protocol.HeaderUpstreamURL+ // a gateway's URL may hold a secret
			" must name the session's backend when the credentials change, got another scheme, host or path")
	}
	if sess.FollowsOnly() {
		return nil, drainingRejection()
	}
	ticket := s.shared.Scheduler.TryJoin(q.upstream.Host)
	if ticket == nil {
		return nil, s.tooManyWaiting()
	}
	defer func() {
		if rejected != nil {
			ticket.Release()
		}
	}()
	waiting, cancel := context.WithTimeout(ctx, s.cfg.HandshakeTimeout/2) // the client's own handshake has a timeout
	defer cancel()
	select {
	case <-ticket.Granted:
	case <-waiting.Done():
		return nil, unavailable("the backend must accept the new credentials, and can take no connection now")
	}
	conn, resp, err := sess.Dial(ctx, state) //nolint:bodyclose // Dial closes it
	if err != nil {
		return nil, dialRejection(resp, err)
	}
	if closed := conn.AwaitClose(session.LoginCheckTime); closed != nil {
		conn.Abort()
		return nil, closeRejection(closed.Code)
	}
	sess.Adopt(conn, resp.Header)
	return ticket, nil
}

// dialRejection returns the rejection for a failed check of credentials. resp may be nil.
func dialRejection(resp *http.Response, err error) *rejection {
	switch {
	case errors.Is(err, ErrBlocked):
		return invalid(ErrBlocked) // err names the address
	case errors.Is(err, socket.ErrSubprotocol):
		return invalid(err)
	case resp != nil && (resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden):
		return backendRefusal(resp)
	}
	rejected := unavailable("the backend must accept the new credentials, and is unavailable")
	if resp != nil && resp.Header.Get("Retry-After") != "" {
		rejected.with("Retry-After", resp.Header.Get("Retry-After"))
	}
	return rejected
}

// closeRejection returns the rejection for a backend that has closed the connection right after the upgrade.
func closeRejection(code websocket.StatusCode) *rejection {
	if code != websocket.StatusPolicyViolation && !protocol.EndsSession(int(code)) {
		return unavailable("the backend must accept the new credentials, and has dropped the connection")
	}
	rejected := reject(http.StatusForbidden, fmt.Sprintf("the backend closed the connection with the code %d", code))
	rejected.body.Reason = protocol.ReasonBackendRefused
	rejected.body.Code = http.StatusForbidden
	if code == protocol.CloseRefusedBase+http.StatusUnauthorized {
		rejected.body.Code = http.StatusUnauthorized
	}
	return rejected
}
