package websocket

import (
	"errors"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// identify asks a site with login_path for the user of a named session, unless the node that has bridged the handshake has done so.
func (s *Server) identify(w http.ResponseWriter, r *http.Request) *rejection {
	site := sitesession.FromContext(r.Context())
	if site == nil || site.Login.Path == "" || site.Login.User != "" {
		return nil
	}
	err := site.Identify(r.Context(), w.Header())
	s.checkLoginField(site, err)
	guest := errors.Is(err, sitesession.ErrNoLogin)
	if err == nil || guest && sitesession.IsRandom(r.URL.Query().Get(protocol.ParamSessionID)) {
		return nil
	}
	if !guest && r.Context().Err() == nil {
		s.shared.Warn("websocket login check failed", "route", site.Route, "login_path", site.Login.Path, "error", err)
	}
	q, _ := parseQuery(r.URL.RawQuery)                                     // the caller reports a bad query
	if guest || errors.Is(err, sitesession.ErrLoginPage) && !q.resumes() { // a page that has worked before may be in a deployment
		return reject(http.StatusForbidden, err.Error())
	}
	return unavailable(err.Error())
}

// checkLoginField warns of a field that has been missing from every response. After one user, a missing field means a guest.
func (s *Server) checkLoginField(site *sitesession.Site, err error) {
	settings := [...]string{site.Route, site.Login.Path, site.Login.Field}
	if err == nil {
		s.provenLogins.Store(settings, true)
	} else if _, proven := s.provenLogins.Load(settings); !proven && errors.Is(err, sitesession.ErrNoField) {
		s.shared.Warn("login_path has not named a user yet, so visitors count as guests; check login_field",
			"route", site.Route, "login_field", site.Login.Field)
	}
}
