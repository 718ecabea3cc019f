package api

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// owner serves GET /cluster/owner, which returns a tenant's current owner.
func (h *handler) owner(w http.ResponseWriter, r *http.Request) int {
	userID, err := tenantOf(r.URL.RawQuery)
	if err == nil && h.Cluster == nil {
		err = fault.New(fault.NotFound, "the node is in no cluster")
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	got, err := h.Cluster.Owner(r.Context(), userID)
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, got)
}

// tenantOf returns the user_id parameter, which must be the only one.
func tenantOf(raw string) (string, error) {
	params, err := url.ParseQuery(raw)
	if err != nil {
		return "", fault.New(fault.Invalid, "the query string must be well-formed: %v", err)
	}
	if len(params) == 0 {
		return "", checkUser("")
	}
	ids := params["user_id"]
	if len(ids) != 1 || len(params) != 1 {
		return "", fault.New(fault.Invalid, "user_id must be the only parameter and appear only once, got %q", raw)
	}
	return ids[0], checkUser(ids[0])
}

// checkUser rejects a user ID that no job can have.
func checkUser(id string) error {
	switch {
	case id == "":
		return fault.New(fault.Invalid, "user_id is required")
	case strings.ContainsRune(id, 0):
		return fault.New(fault.Invalid, "user_id must not contain a NUL character, got %q", id)
	}
	return nil
}
