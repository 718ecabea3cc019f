package api

import (
	"bytes"
	"cmp"
	"encoding/json/v2"
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Pools manages the members of pools on this node. Its errors are faults.
type Pools interface {
	// Register adds a member or records its heartbeat.
	Register(pool string, r apiwire.Registration) error
	// Remove removes a member.
	Remove(pool, member string) error
	// List returns the pools that have members or unfinished jobs, sorted by ID.
	List() []apiwire.Pool
}

// membershipChange is the response to a registration or a removal.
type membershipChange struct {
	Status string `json:"status"`
}

// pools serves GET /pools. Only another node gets the credentials in the members' addresses, because it copies the members.
func (h *handler) pools(w http.ResponseWriter, r *http.Request) int {
	scope, err := fanout.ParseScope(r.URL.Query().Get("scope"), "")
	if err != nil {
		return h.fail(w, r, err)
	}
	report := poolReport{Pools: h.Pools.List()}
	if scope != "" {
		report = h.poolsIn(r.Context(), scope, report)
	}
	if _, fromPeer := cluster.HopOf(r); !fromPeer || scope != "" {
		for _, pool := range report.Pools {
			for i := range pool.Members {
				pool.Members[i].Address = job.RedactURL(pool.Members[i].Address)
			}
		}
	}
	return writeJSON(w, http.StatusOK, report)
}

// registerMember serves POST /pools/{pool}/members, which is also a member's heartbeat.
func (h *handler) registerMember(w http.ResponseWriter, r *http.Request) int {
	body := h.buffer()
	defer h.release(body)
	memory := bodymem.Account{Budget: h.Memory}
	defer memory.Close()
	if err := h.readParsed(w, r, body, &memory); err != nil {
		return h.fail(w, r, err)
	}
	pool := r.PathValue("pool")
	registration, err := parseRegistration(*body)
	if err = cmp.Or(job.CheckPoolID("pool_id", pool), err); err == nil {
		err = h.Pools.Register(pool, registration)
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	if h.Broadcast != nil {
		h.Broadcast(r, bytes.Clone(*body)) // the transport may still read the body after the buffer is released
	}
	return writeJSON(w, http.StatusOK, membershipChange{"registered"})
}

// removeMember serves DELETE /pools/{pool}/members/{member}.
func (h *handler) removeMember(w http.ResponseWriter, r *http.Request) int {
	err := h.Pools.Remove(r.PathValue("pool"), r.PathValue("member"))
	if h.Broadcast != nil {
		h.Broadcast(r, nil) // other nodes may still have a member that this node has evicted
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, membershipChange{"removed"})
}

// Bounds and defaults of a registration.
const (
	maxMemberConcurrent     = 65_536
	maxAddressBytes         = 2048
	defaultHeartbeatSeconds = 30
	maxHeartbeatSeconds     = 24 * 60 * 60
)

// parseRegistration parses and validates a registration, and applies the default heartbeat interval.
func parseRegistration(body []byte) (r apiwire.Registration, err error) {
	if err := json.Unmarshal(body, &r); err != nil {
		return r, job.Unreadable(err, expectedRegistrationType)
	}
	if r.HeartbeatIntervalSeconds <= 0 {
		r.HeartbeatIntervalSeconds = defaultHeartbeatSeconds
	}
	if err := job.CheckPoolID("member_id", r.MemberID); err != nil {
		return r, err
	}
	switch {
	case r.Address == "":
		return r, fault.New(fault.Invalid, "address is required")
	case len(r.Address) > maxAddressBytes:
		return r, fault.New(fault.Invalid, "address must have at most %d bytes, got %d", maxAddressBytes, len(r.Address))
	case r.CapacityRPS < minRate || r.CapacityRPS > maxRate:
		return r, fault.New(fault.Invalid, "capacity_rps must be from %v to %d, got %v", minRate, maxRate, r.CapacityRPS)
	case r.MaxConcurrent < 0 || r.MaxConcurrent > maxMemberConcurrent:
		return r, fault.New(fault.Invalid, "max_concurrent must be from 1 to %d, or 0 for no limit, got %d", maxMemberConcurrent, r.MaxConcurrent)
	case r.HeartbeatIntervalSeconds > maxHeartbeatSeconds:
		return r, fault.New(fault.Invalid, "heartbeat_interval_seconds must be at most %d, got %v", maxHeartbeatSeconds, r.HeartbeatIntervalSeconds)
	}
	return r, job.CheckURL("address", r.Address)
}

// expectedRegistrationType describes the JSON type of a field for error messages.
func expectedRegistrationType(field string) string {
	switch field {
	case "member_id", "address":
		return "a string"
	case "max_concurrent":
		return "a whole number"
	}
	return "a number"
}
