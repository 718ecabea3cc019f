package ports

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

// moveMark moves the ID of a page's request from its query to a header, which no node of any release sends to a backend.
func moveMark(w http.ResponseWriter, r *http.Request, route *routing.Route) {
	if id, ordinary := answers.CutMark(r.URL); id != "" {
		r.RequestURI = r.URL.RequestURI()
		r.Header.Set(answers.IDHeader, id+" "+route.VisitorOf(r, ""))
		w.Header().Set(answers.IDHeader, id)
		if ordinary {
			r.Header.Set(answers.OrdinaryHeader, "true")
		}
	}
}

// serveAnswer serves a request that resumes or cancels an answer, and reports whether r was one. Its secret replaces the token.
func (h *Handler) serveAnswer(w http.ResponseWriter, r *http.Request) bool {
	_, rest, found := strings.Cut(r.URL.Path, answers.PortPrefix) // a front door may pass on only the site's folder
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
	if !cancels && r.Method == http.MethodPost { // a service worker cannot cache that
		r.Method = http.MethodGet
	}
	r.Header = http.Header{answers.SecretHeader: r.Header[answers.SecretHeader]} // peers would trust others
	h.Answers.ServeHTTP(w, r)
	return true
}
