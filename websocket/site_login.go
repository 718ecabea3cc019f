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
	guest := errors.Is(err, sitesession.ErrNoLogin)
	if err == nil || guest && sitesession.IsRandom(r.URL.Query().Get(protocol.ParamSessionID)) {
		return nil
	}
	if !guest && r.Context().Err() == nil {
		s.shared.Warn("websocket login check failed", "route", site.Route, "login_path", site.Login.Path, "error", err)
	}
	if guest || errors.Is(err, sitesession.ErrLoginPage) {
		return reject(http.StatusForbidden, err.Error())
	}
	return unavailable(err.Error())
}
