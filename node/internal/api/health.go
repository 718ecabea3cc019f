package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/redirect"
	"github.com/aquifer-fleet/aquifer/websocket"
)

// Health is the body of GET /health.
type Health struct {
	Status    string             `json:"status"` // ok or draining
	Admission Admission          `json:"admission"`
	Queues    Queues             `json:"queues"`
	Inbound   *Inbound           `json:"inbound,omitempty"` // nil if no rate is advertised to clients
	Cluster   *cluster.Status    `json:"cluster,omitempty"` // nil outside a cluster
	Drain     any                `json:"drain,omitempty"`   // drain status; nil if the node has none
	Regions   *redirect.Status   `json:"regions,omitempty"` // nil without regions
	Pools     *apiwire.PoolsByID `json:"pools,omitempty"`   // nil if the API has no pools

	Replication *apiwire.Replication `json:"replication,omitempty"` // nil without replication

	WebSocket *websocket.Health `json:"websocket,omitempty"` // nil while WebSockets are disabled

	L8Protocol  string `json:"l8_protocol,omitempty"`
	L8PublicKey string `json:"l8_public_key,omitempty"` // Ed25519, in base64
}

// Admission is the state of admission control.
type Admission struct {
	Enabled bool `json:"enabled"`
	// Readings is nil if admission control measures nothing.
	*Readings
}

// Readings are the measurements and limits of admission control.
type Readings struct {
	MemoryMB          int64 `json:"memory_mb"`
	MemoryReservedMB  int64 `json:"memory_reserved_mb"`
	MemoryLimitMB     int64 `json:"memory_limit_mb"` // a limit of 0 is disabled, here and below
	DBBytes           int64 `json:"db_bytes"`
	DBMaxBytes        int64 `json:"db_max_bytes"`
	MaxBodyBytes      int64 `json:"max_body_bytes"`
	RetryAfterSeconds int64 `json:"retry_after_seconds"`
	SyncLagMS         int64 `json:"sync_lag_ms"`
}

// Queues summarizes the tenant queues of all targets.
type Queues struct {
	Active            int     `json:"active"`             // tenant queues with unfinished jobs
	Backlog           int64   `json:"backlog"`            // unfinished jobs
	AdmissionPressure float64 `json:"admission_pressure"` // highest of any target
}

// Inbound is the submission rate advertised to clients, and the measurements behind it.
type Inbound struct {
	AdvertisedRPS    float64 `json:"advertised_rps"` // for all clients together
	PerCallerRPS     float64 `json:"per_caller_rps"`
	ActiveCallers    int     `json:"active_callers"`
	InsertsPerSec    float64 `json:"inserts_per_sec"`
	P95InsertMS      float64 `json:"p95_insert_ms"`
	BaselineInsertMS float64 `json:"baseline_insert_ms"`
	BenchmarkRPS     float64 `json:"benchmark_rps"`
	ThresholdRPS     float64 `json:"threshold_rps"`
	ServerBacklog    int     `json:"server_backlog"` // accepted and not dispatched
	Cuts             int     `json:"cuts"`
	Raises           int     `json:"raises"`
	LastAdjustment   string  `json:"last_adjustment"`
}

// health serves GET /health. It always responds with 200, even while the node drains.
func (h *handler) health(w http.ResponseWriter, _ *http.Request) int {
	return writeJSON(w, http.StatusOK, h.healthReport())
}

// healthWithoutNames is health for a client that may not see the names and addresses of members, regions and pools.
func (h *handler) healthWithoutNames(w http.ResponseWriter, _ *http.Request) int {
	report := h.healthReport()
	report.Regions = nil
	report.Pools = nil
	if report.Cluster != nil {
		report.Cluster = new(report.Cluster.WithoutNames())
	}
	if report.Replication != nil {
		report.Replication.Holder, report.Replication.Wards = "", nil
	}
	return writeJSON(w, http.StatusOK, struct {
		Health
		NamesHidden bool `json:"names_hidden"`
	}{report, true})
}

func (h *handler) healthReport() Health {
	report := h.Health()
	report.Status = "ok"
	if h.Regions != nil {
		report.Regions = new(h.Regions.Status())
	}
	if h.Draining() {
		report.Status = "draining"
	}
	return report
}

type readiness struct {
	Status string `json:"status"`
}

// ready serves GET /ready, which reports whether the node should be sent new work. With for=sites, that is only the
// requests to the routes' own ports, which need no disk.
func (h *handler) ready(w http.ResponseWriter, r *http.Request) int {
	check := h.Ready
	switch purpose := r.URL.Query().Get("for"); {
	case purpose != "" && purpose != "sites":
		return h.fail(w, r, fault.New(fault.Invalid, "for must be sites, got %.64q", purpose))
	case purpose != "" && h.ReadyForSites != nil:
		check = h.ReadyForSites
	}
	if h.Regions != nil {
		h.Regions.ExchangeMembers(w.Header(), r)
	}
	if err := h.checkDrained(r); err != nil {
		return h.fail(w, r, err)
	}
	err := check()
	if h.Draining() && !fault.Is(err, fault.Draining) { // otherwise err says why the node drains
		err = h.drainingFault()
	}
	h.reportLoads(w, r, err == nil)
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, readiness{"ready"})
}
