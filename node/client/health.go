package client

import (
	"context"
	"net/http"
)

// Health is the body of GET /health.
type Health struct {
	Status    string     `json:"status"` // ok or draining
	Admission Admission  `json:"admission"`
	Queues    Queues     `json:"queues"`
	Cluster   *Cluster   `json:"cluster,omitzero"` // nil outside a cluster
	Regions   *Regions   `json:"regions,omitzero"` // nil for a node without regions
	Pools     *PoolsByID `json:"pools,omitzero"`

	Replication *Replication `json:"replication,omitzero"` // nil without replication
	WebSocket   WebSockets   `json:"websocket,omitzero"`

	// NamesHidden means that the client's token or network may not see names. Regions, Pools and the members in Cluster are then empty.
	NamesHidden bool `json:"names_hidden,omitzero"`

	L8Protocol  string `json:"l8_protocol,omitempty"`
	L8PublicKey string `json:"l8_public_key,omitempty"` // Ed25519, in base64
}

func (h *Health) valid() bool { return h.Status != "" }

// Admission holds the measurements and limits of admission control. A limit of 0 is disabled.
type Admission struct {
	Enabled           bool  `json:"enabled"`
	MemoryMB          int64 `json:"memory_mb"`
	MemoryReservedMB  int64 `json:"memory_reserved_mb"`
	MemoryLimitMB     int64 `json:"memory_limit_mb"`
	DBBytes           int64 `json:"db_bytes"`
	DBMaxBytes        int64 `json:"db_max_bytes"`
	MaxBodyBytes      int64 `json:"max_body_bytes"`
	RetryAfterSeconds int64 `json:"retry_after_seconds"`
	SyncLagMS         int64 `json:"sync_lag_ms"`
}

// WebSockets describes a node's recorded sessions. The last three fields count since its start.
type WebSockets struct {
	Clients    int   `json:"clients"`     // open sockets, including those from and to other members
	Held       int   `json:"held"`        // connections to raw backends that wait for a client
	Reconnects int64 `json:"reconnects"`  // handshakes that resumed from a cursor
	Gaps       int64 `json:"gaps"`        // handshakes that got a replay gap
	CutAnswers int64 `json:"cut_answers"` // loss markers during an answer, or after a crash
}

// Queues summarizes the tenant queues of all targets.
type Queues struct {
	Active            int     `json:"active"`
	Backlog           int64   `json:"backlog"`
	AdmissionPressure float64 `json:"admission_pressure"`
}

// Health returns the node's health report.
func (c *Client) Health(ctx context.Context) (Health, error) {
	return fetch[Health](ctx, c, request{method: http.MethodGet, path: "/health"})
}

// Ready returns nil if the node accepts new work.
func (c *Client) Ready(ctx context.Context) error {
	_, err := c.call(ctx, request{method: http.MethodGet, path: "/ready"}, new(readiness))
	return err
}

type readiness struct {
	Status string `json:"status"`
}

func (r *readiness) valid() bool { return r.Status == "ready" }
