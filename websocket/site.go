package websocket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket/internal/session"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// noPings is the ping interval towards a site's backend. A browser sends none, so a backend may read nothing while it works.
const noPings = 10 * 365 * 24 * time.Hour

// siteRequest is what a handshake at a route's port adds to a request. See package sitesession.
type siteRequest struct {
	*sitesession.Site
	named, oneConnection, commands, confirms bool
	// shutOut means that the backend has closed the login check. The socket gets that connection's messages, and no history.
	shutOut bool
}

// parseSite is parse for a route's port.
func parseSite(r *http.Request, site *sitesession.Site) (request, *rejection) {
	q, err := parseQuery(r.URL.RawQuery)
	params := r.URL.Query()
	if err == nil {
		q.site, err = parseSiteParams(params, site)
	}
	if err != nil {
		return q, invalid(fmt.Errorf("%s%w", sitesession.ParamPrefix, err)) // each error starts with its parameter
	}
	if q.inbox {
		return q, invalid(fmt.Errorf("%sbackend must be absent, because the route's session_backend decides, got %q",
			sitesession.ParamPrefix, protocol.BackendNone))
	}
	q.inbox = site.Inbox
	q.relay = q.relay && !q.readsOnly()
	q.session = site.StoredID(params)
	q.raw, q.subprotocols = true, backendSubprotocols(r.Header.Values("Sec-WebSocket-Protocol"))
	q.upstream = &url.URL{Scheme: "ws", Host: site.Route}
	return q, nil
}

func parseSiteParams(params url.Values, site *sitesession.Site) (_ *siteRequest, err error) {
	q := &siteRequest{Site: site, named: sitesession.IsNamed(params)}
	if id := params.Get(protocol.ParamSessionID); !site.HasLogin && !sitesession.IsRandom(id) {
		return nil, fmt.Errorf("session_id must be a random UUID, because the request has no login, got %.64q; a name needs the route's "+
			"login_path (--login-path), a user token, user_header, or the cookie that login_cookie names", id)
	}
	onLoss := params.Get("on_loss")
	if q.oneConnection = onLoss == "close"; onLoss != "" && !q.oneConnection {
		return nil, fmt.Errorf(`on_loss must be "close" or absent, got %.64q`, onLoss)
	}
	if _, err = parseSwitch(params, sitesession.ParamNamed); err != nil {
		return nil, err
	}
	if q.confirms, err = parseSwitch(params, "confirm"); err != nil {
		return nil, err
	}
	q.commands, err = parseSwitch(params, "commands")
	return q, err
}

// target returns the backend of a request.
func (s *Server) target(r *http.Request, q request) session.Target {
	t := session.Target{URL: q.upstream.String(), Host: q.upstream.Host, Raw: q.raw, Subprotocols: q.subprotocols}
	if q.site == nil {
		t.Tenant = transcript.TenantOf(q.session, "")
		t.Header = forwardedHeader(r.Header)
		t.Header.Set(protocol.HeaderSessionID, q.session)
		t.Owner = ownerOf(q, t.Header)
		t.Default = s.isDefault(q.upstream)
		return t
	}
	t.Tenant = transcript.TenantOf(q.session, cmp.Or(q.site.Login.User, q.site.Visitor))
	dialer := &socket.Dialer{Options: s.shared.Dialer.Options, DialContext: q.site.Dial, Raw: true, Subprotocols: q.subprotocols}
	dialer.MaxMessageBytes, dialer.PingInterval = q.site.MaxMessageBytes, noPings
	t.Site = session.Site{
		Dialer: dialer, Visitor: q.site.Visitor, LoginEnded: q.site.LoginEnded,
		Named: q.site.named, OneConnection: q.site.oneConnection && !q.readsOnly(), Commands: q.site.commands,
		Confirms: q.site.confirms && !q.resumes(), URL: q.site.Target, Host: q.site.HostName,
	}
	return t
}

// openSite is open for a site. It first asks the backend, unless the client resumes a session whose ID is a secret, or
// login_path lets it join a connection. An error of the store is returned, as by open. The state is zero if the client may not use the
// transcript.
func (s *Server) openSite(w http.ResponseWriter, r *http.Request, q *request, sess *session.Session) (transcript.State, *rejection, error) {
	bounds, err := s.bounds(r.Context(), *q)
	exists := bounds.Epoch != 0
	joined := q.inbox
	mayStore := exists || q.site.HasLogin && !q.resumes()
	if err == nil && q.site.Login.Path != "" && mayStore && !q.inbox {
		joined, err = sess.Join(r.Context(), q.resumes())
	}
	switch {
	case errors.Is(err, session.ErrUnconfirmed):
		return transcript.State{}, unavailable(err.Error()), nil
	case err != nil && !s.mayOpenUnrecorded(r, *q, sess, err):
		return transcript.State{}, nil, err
	case err == nil && !exists && q.resumes():
		s.shared.Metrics.Gaps.Add(1)
		return transcript.State{}, conflict(replayGap(transcript.Bounds{})), nil
	}
	onlyGetsLoss := err != nil && q.resumes() && q.site.oneConnection
	if (q.site.named || !exists) && !onlyGetsLoss && !joined {
		if rejected := s.askBackend(w, r, *q, sess, bounds.Newest > 0); rejected != nil {
			return transcript.State{}, rejected, nil
		}
	}
	if err != nil || q.site.shutOut {
		return transcript.State{}, nil, err
	}
	state, err := s.open(r.Context(), q)
	if sess.IsOfOtherHost(state.Connections) {
		return state, unavailable("the session of this host has changed meanwhile"), nil
	}
	return state, nil, err
}

// bounds returns those of a session's transcript, if it has one. Unlike open, it stores nothing.
func (s *Server) bounds(ctx context.Context, q request) (found transcript.Bounds, _ error) {
	err := s.callStore(ctx, q, func(ctx context.Context) error {
		page, err := s.cfg.Store.Read(ctx, q.session, protocol.Cursor{}, 1) // the cursor of another epoch gets no entries
		found = page.Bounds
		return err
	})
	return found, err
}

// askBackend makes the client's handshake at the backend, and leaves the connection to sess. hasHistory means that the client
// would read earlier messages.
func (s *Server) askBackend(w http.ResponseWriter, r *http.Request, q request, sess *session.Session, hasHistory bool) *rejection {
	t := s.target(r, q)
	conn, resp, err := t.Site.Dialer.Dial(r.Context(), t.URL, nil) //nolint:bodyclose // Dial closes it
	if resp != nil {
		copyCookies(w.Header(), resp.Header)
	}
	s.shared.Metrics.CountDial(err == nil)
	if err != nil {
		return backendRefusal(resp)
	}
	var closed *websocket.CloseError
	if hasHistory {
		closed = conn.AwaitClose(session.LoginCheckTime)
	}
	q.site.shutOut = closed != nil && q.relay && q.site.oneConnection && !q.resumes() && !sess.FollowsOnly()
	if closed != nil && !q.site.shutOut {
		conn.Abort()
		rejected := reject(http.StatusForbidden, closed.Reason)
		rejected.body.Reason, rejected.body.Code = protocol.ReasonBackendClosed, int(closed.Code)
		return rejected
	}
	sess.Adopt(conn, resp.Header)
	return nil
}

func copyCookies(to, from http.Header) {
	if cookies := from["Set-Cookie"]; cookies != nil {
		to["Set-Cookie"] = append(to["Set-Cookie"], cookies...)
	}
}

// backendRefusal returns the rejection for a route's response other than an upgrade, which may be nil.
func backendRefusal(resp *http.Response) *rejection {
	rejected := reject(http.StatusBadGateway, "the backend did not complete the WebSocket handshake")
	if resp != nil && resp.StatusCode >= http.StatusMultipleChoices {
		rejected = reject(resp.StatusCode, "the backend responded with "+resp.Status)
		rejected.copyHeaders(resp.Header)
	}
	rejected.body.Reason, rejected.body.Code = protocol.ReasonBackendRefused, rejected.status
	return rejected
}
