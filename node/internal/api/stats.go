package api

import (
	"cmp"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// Stats is the body of GET /stats: the node's totals, which take constant time to read. Times are Unix ms.
type Stats struct {
	Time      int64 `json:"time"`       // when the totals were read
	StartedAt int64 `json:"started_at"` // when the counters were zero
	Draining  bool  `json:"draining"`   // whether the node is shutting down

	Accepted int64 `json:"accepted"` // new jobs stored, without duplicates
	Released int64 `json:"released"` // attempts, counted when they end; a retry counts again

	Failed         int64 `json:"failed"`          // jobs that have failed, without cancelled jobs
	FailedAttempts int64 `json:"failed_attempts"` // attempts without a response or with a status of 400 or more

	Backlog         int `json:"backlog"` // unfinished jobs, without delayed jobs
	Delayed         int `json:"delayed"` // jobs that wait for their execute_after, their order_key or a group
	InFlight        int `json:"in_flight"`
	PendingWebhooks int `json:"pending_webhooks"`

	Completed int64 `json:"completed"` // jobs that have completed
	Cancelled int64 `json:"cancelled"` // jobs that were cancelled
}

func (s *Stats) add(other Stats) {
	s.StartedAt = max(s.StartedAt, other.StartedAt)
	s.Accepted += other.Accepted
	s.Released += other.Released
	s.Failed += other.Failed
	s.FailedAttempts += other.FailedAttempts
	s.Completed += other.Completed
	s.Cancelled += other.Cancelled
	s.Backlog += other.Backlog
	s.Delayed += other.Delayed
	s.InFlight += other.InFlight
	s.PendingWebhooks += other.PendingWebhooks
}

// statsReport is the body of GET /stats. With a scope, the numbers of unfinished jobs and webhooks are sums. The counters stay
// those of this node, because their sum would fall whenever a node stops.
type statsReport struct {
	Stats
	// Sums has every total added up, and is present with a scope. Its StartedAt is that of the latest start.
	// Two sums give a rate only if they cover the same processes.
	Sums         *Stats   `json:"sums,omitzero"`
	MissingNodes []string `json:"missing_nodes,omitempty"`
	coverage
}

// stats serves GET /stats.
func (h *handler) stats(w http.ResponseWriter, r *http.Request) int {
	scope, err := fanout.ParseScope(r.URL.Query().Get("scope"), "")
	if err != nil {
		return h.fail(w, r, err)
	}
	s := statsReport{Stats: h.Stats()}
	s.Time, s.Draining = time.Now().UnixMilli(), h.Draining()
	if scope != "" {
		var parts []statsReport
		parts, s.coverage, s.MissingNodes = gather(r.Context(), h, scope, "/stats?", s)
		s.Sums = new(s.Stats)
		for _, p := range parts[1:] {
			s.Sums.add(*cmp.Or(p.Sums, &p.Stats)) // only a region has sums
			s.Backlog, s.Delayed, s.InFlight = s.Backlog+p.Backlog, s.Delayed+p.Delayed, s.InFlight+p.InFlight
			s.PendingWebhooks, s.MissingNodes = s.PendingWebhooks+p.PendingWebhooks, append(s.MissingNodes, p.MissingNodes...)
		}
	}
	return writeJSON(w, http.StatusOK, s)
}
