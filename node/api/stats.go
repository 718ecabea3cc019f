package api

import (
	"net/http"
	"time"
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
	Delayed         int `json:"delayed"` // jobs that wait for their execute_after or their order_key
	InFlight        int `json:"in_flight"`
	PendingWebhooks int `json:"pending_webhooks"`

	Completed int64 `json:"completed"` // jobs that have completed
	Cancelled int64 `json:"cancelled"` // jobs that were cancelled
}

// stats serves GET /stats.
func (h *handler) stats(w http.ResponseWriter, _ *http.Request) int {
	s := h.Stats()
	s.Time, s.Draining = time.Now().UnixMilli(), h.Draining()
	return writeJSON(w, http.StatusOK, s)
}

// statsHistory serves GET /stats/history.
func (h *handler) statsHistory(w http.ResponseWriter, _ *http.Request) int {
	return writeJSON(w, http.StatusOK, statsSamples{h.StatsHistory()})
}

// statsSamples is the body of GET /stats/history.
type statsSamples struct {
	Samples []Stats `json:"samples"`
}
