package api

import (
	"net/http"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// statsSamples is the body of GET /stats/history.
type statsSamples struct {
	Samples      []Stats  `json:"samples"`
	MissingNodes []string `json:"missing_nodes,omitempty"`
	coverage
}

// statsHistory serves GET /stats/history.
func (h *handler) statsHistory(w http.ResponseWriter, r *http.Request) int {
	scope, err := fanout.ParseScope(r.URL.Query().Get("scope"), "")
	if err != nil {
		return h.fail(w, r, err)
	}
	history := statsSamples{Samples: slices.Clone(h.StatsHistory())}
	if scope != "" {
		var parts []statsSamples
		parts, history.coverage, history.MissingNodes = gather(r.Context(), h, scope, "/stats/history?", history)
		for _, part := range parts[1:] {
			history.Samples = addSamples(history.Samples, part.Samples)
			history.MissingNodes = append(history.MissingNodes, part.MissingNodes...)
		}
	}
	return writeJSON(w, http.StatusOK, history)
}

// addSamples adds another node's samples to sums. It pairs them from the newest on, because all nodes sample at the
// same interval, and their clocks may differ. The times stay on the clock of sums.
func addSamples(sums, other []Stats) []Stats {
	if len(sums) == 0 {
		return other
	}
	if older := len(other) - len(sums); older > 0 {
		earlier := make([]Stats, older)
		for i := range earlier {
			earlier[i].Time = sums[0].Time - (other[older].Time - other[i].Time)
		}
		sums = slices.Concat(earlier, sums)
	}
	for i, s := range other {
		sums[len(sums)-len(other)+i].add(s)
	}
	return sums
}
