package events

import "github.com/aquifer-fleet/aquifer/node/job"

// The names of the events.
const (
	NameQueued        = "queued"
	NameDispatching   = "dispatching"
	NamePosition      = "position"
	NameRetrying      = "retrying"
	NameCompleted     = "completed"
	NameFailed        = "failed"
	NameGap           = "gap"
	NameClosing       = "closing"
	NameRerouted      = "rerouted"
	NameProxyFallback = "proxy_fallback"
)

// The payloads of the events. The fields are in alphabetical order of their JSON keys, which is the order on the wire.
type (
	// QueuedData is the payload of NameQueued.
	QueuedData struct {
		JobID  string     `json:"job_id"`
		Status job.Status `json:"status"`
	}
	// DispatchingData is the payload of NameDispatching.
	DispatchingData struct {
		Attempt int    `json:"attempt"` // from 1
		JobID   string `json:"job_id"`
	}
	// PositionData is the payload of NamePosition.
	PositionData struct {
		ETAMS    *int64 `json:"eta_ms,omitempty"` // estimated wait until dispatch; absent if unknown
		JobID    string `json:"job_id"`
		Position int    `json:"position"` // 1 is next; 1000 means 1000 or more
	}
	// RetryingData is the payload of NameRetrying.
	RetryingData struct {
		Attempt        int    `json:"attempt"` // attempts failed so far
		JobID          string `json:"job_id"`
		MaxRetries     int    `json:"max_retries"` // -1: until the deadline
		Reason         string `json:"reason"`
		ResponseStatus int    `json:"response_status"` // 0 if there was no response
		RetryAt        int64  `json:"retry_at"`        // Unix ms
	}
	// CompletedData is the payload of NameCompleted.
	CompletedData struct {
		job.Shown
		JobID           string              `json:"job_id"`
		ResponseHeaders job.ResponseHeaders `json:"response_headers,omitzero"`
		ResponseStatus  int                 `json:"response_status"`
	}
	// FailedData is the payload of NameFailed.
	FailedData struct {
		Attempts int `json:"attempts"`
		job.Shown
		JobID           string              `json:"job_id"`
		Reason          string              `json:"reason"`
		ResponseHeaders job.ResponseHeaders `json:"response_headers,omitzero"`
		ResponseStatus  int                 `json:"response_status"` // 0 if there was no response
	}
	// DroppedData is the payload of NameFailed when the node failed the job itself. See job.State.Dropped.
	DroppedData struct {
		JobID  string `json:"job_id"`
		Reason string `json:"reason"`
	}
	// GapData is the payload of NameGap.
	GapData struct {
		// Oldest is the ID of the next event. No event is missing from there on.
		Oldest int       `json:"oldest"`
		Reason GapReason `json:"reason"`
	}
	// ClosingData is the payload of NameClosing.
	ClosingData struct {
		Reason ClosingReason `json:"reason"`
	}
	// ReroutedData is the payload of NameRerouted.
	ReroutedData struct {
		Region string `json:"region"`
	}
	// ProxyFallbackData is the payload of NameProxyFallback.
	ProxyFallbackData struct {
		JobID          string `json:"job_id"`
		Reason         string `json:"reason"`
		UpstreamStatus int    `json:"upstream_status,omitzero"`
	}
)

// GapReason says why events are missing. The set is closed.
type GapReason string

// The reasons for a gap event.
const (
	GapTrimmed    GapReason = "trimmed"     // the events are no longer retained
	GapUnknown    GapReason = "unknown"     // the job has no event with the requested ID
	GapFuture     GapReason = "future"      // the requested ID is beyond the job's latest event
	GapMalformed  GapReason = "malformed"   // the requested ID is not a valid event ID
	GapSlowReader GapReason = "slow_reader" // the subscriber did not read the events in time
)

// ClosingReason says why the server ends a stream early. The set is closed.
type ClosingReason string

// The reasons for a closing event.
const (
	ClosingShutdown  ClosingReason = "shutdown"   // the node is shutting down
	ClosingLifeLimit ClosingReason = "life_limit" // the stream reached its maximum duration
)
