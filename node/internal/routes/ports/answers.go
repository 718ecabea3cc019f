package ports

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

// moveMark moves the ID of a page's request from its query to a header, which no node of any release sends to a backend.
func moveMark(w http.ResponseWriter, r *http.Request, route *routing.Route) {
	if id := answers.CutMark(r.URL); id != "" {
		r.RequestURI = r.URL.RequestURI()
		r.Header.Set(answers.IDHeader, id+" "+route.VisitorOf(r, ""))
		w.Header().Set(answers.IDHeader, id)
	}
}

// serveAnswer serves a request that resumes or cancels an answer, and reports whether r was one. Its secret replaces the token.
func (h *Handler) serveAnswer(w http.ResponseWriter, r *http.Request) bool {
	rest, found := strings.CutPrefix(r.URL.Path, answers.PortPrefix)
	if !found {
		return false
	}
	w.Header().Set("Cache-Control", "no-store")
	id, cancels := strings.CutSuffix(rest, "/cancel")
	if !answers.IsHash(id) {
		reject(w, r, http.StatusBadRequest, fmt.Sprintf("the ID must be 32 lowercase hexadecimal digits, got %.64q", id))
		return true
	}
	w.Header().Set(answers.IDHeader, id)
	r.URL.Path, r.URL.RawPath = answers.PeerPrefix+rest, ""
	secret := r.Header.Get(answers.SecretHeader)
	switch {
	case cancels && secret == "":
		secret = beaconSecrets(w, r)
	case !cancels && r.Method == http.MethodPost: // a service worker cannot cache that
		r.Method = http.MethodGet
	}
	r.Header = http.Header{answers.SecretHeader: {secret}} // peers would trust others
	h.Answers.ServeHTTP(w, r)
	return true
}

// beaconSecrets returns the body of a cancellation. A closing tab of Firefox reliably sends only beacons, which have no headers.
func beaconSecrets(w http.ResponseWriter, r *http.Request) string {
	const maxBytes, timeout = 256, 10 * time.Second
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(timeout)) // fails only without a connection
	body, err := io.ReadAll(io.LimitReader(r.Body, maxBytes))
	if err != nil || !httpguts.ValidHeaderFieldValue(string(body)) { // a peer that cannot be sent a request counts as unreachable
		return ""
	}
	return string(body)
}
