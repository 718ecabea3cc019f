package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/wire/sdkerror"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// missingRoute returns the HTTP route for an SDK whose base URL lacks /via/NAME. The error names the routes, so it requires a token,
// which may be the SDK's API key.
func (h *handler) missingRoute() mux.Route {
	rt := h.forUsers("/v1/", mux.UserInHandler, func(w http.ResponseWriter, r *http.Request) int {
		mux.DiscardBody(w, r)
		return writeJSON(w, http.StatusNotFound, sdkerror.New(sdkerror.Detail{Message: h.Via.Routes().ExplainBaseURLs(r)}))
	})
	rt.BackendAuth, rt.MarkAdmin, rt.SDKErrors = true, true, true
	return rt
}
