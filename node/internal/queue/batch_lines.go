package queue

import (
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

// settingsOf returns the settings of the target with the given name and host.
//
// An inference server queues any number of a batch's lines, so they need a limit even if none is configured. A provider needs none,
// and the search for one would slow its batches. Before the first response, only the scheme distinguishes the two: no provider
// serves plain HTTP.
func (q *Queue) settingsOf(name, host string) pace.Settings {
	s := q.meterForUsers(name, q.cfg.Settings(host))
	s.AdaptiveBackground = s.MaxConcurrent == pace.RouteMaxConcurrent && strings.HasPrefix(name, "http://")
	return s
}
