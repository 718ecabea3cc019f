package api

import (
	_ "embed" // for the protocol text
	"io"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/l8"
)

//go:embed l8_spec.md
var l8Spec string

// l8Routes returns the routes of L8 discovery. They are open, because a receiver needs them before it trusts the node.
func (h *handler) l8Routes() []mux.Route {
	if h.L8 == nil {
		return nil
	}
	return []mux.Route{
		h.declare("GET "+l8.MetadataPath, mux.Anyone, h.l8Metadata),
		h.declare("POST "+l8.ChallengePath, mux.Anyone, h.l8Challenge),
		h.declare("GET /l8-spec", mux.Anyone, serveL8Spec),
	}
}

func (h *handler) l8Metadata(w http.ResponseWriter, _ *http.Request) int {
	return writeJSON(w, http.StatusOK, h.L8.Metadata())
}

func (h *handler) l8Challenge(w http.ResponseWriter, r *http.Request) int {
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout)) // an in-process request has no deadlines
	challenge, err := l8.ReadChallenge(r.Body)
	var response l8.ChallengeResponse
	if err == nil {
		response, err = h.L8.Respond(challenge)
	}
	if err != nil {
		return h.fail(w, r, fault.New(fault.Invalid, "%v", err))
	}
	return writeJSON(w, http.StatusOK, response)
}

func serveL8Spec(w http.ResponseWriter, _ *http.Request) int {
	w.Header().Set("Content-Type", "text/markdown; charset=utf-8")
	_, _ = io.WriteString(w, l8Spec) // fails only if the client has disconnected
	return http.StatusOK
}
