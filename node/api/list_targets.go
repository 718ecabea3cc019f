package api

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
)

// topTargets is the body of GET /targets with the parameter top.
type topTargets struct {
	Targets []Target `json:"targets"`
	Total   int      `json:"total"` // the number of targets before top was applied
	pauses.Status
}

// targets serves GET /targets.
func (h *handler) targets(w http.ResponseWriter, r *http.Request) int {
	params := r.URL.Query()
	contains := strings.ToLower(params.Get("contains"))
	found := slices.DeleteFunc(slices.Clone(h.Targets.Targets()), func(t Target) bool {
		return !strings.Contains(strings.ToLower(t.Target), contains) && !strings.Contains(strings.ToLower(t.Host), contains)
	})
	if found == nil {
		found = []Target{}
	}
	if !params.Has("top") {
		return writeJSON(w, http.StatusOK, targetList{Targets: found, Status: h.Pauses.Paused()})
	}
	top, err := strconv.Atoi(params.Get("top"))
	if err != nil || top < 1 {
		return h.fail(w, r, fault.New(fault.Invalid, "top must be a positive integer, got %q", params.Get("top")))
	}
	slices.SortFunc(found, func(a, b Target) int {
		return cmp.Or(cmp.Compare(b.Backlog, a.Backlog), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Target, b.Target))
	})
	return writeJSON(w, http.StatusOK, topTargets{Targets: found[:min(top, len(found))], Total: len(found), Status: h.Pauses.Paused()})
}
