package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// orphan returns a job from its copy while no running node has the job. A peer that forwards a lookup reads the copy itself.
func (h *handler) orphan(r *http.Request, id job.ID) (job.Snapshot, bool) {
	if h.Orphan == nil || cluster.Forwarded(r.Context()) {
		return job.Snapshot{}, false
	}
	return h.Orphan(r.Context(), id)
}

// checkAbsent returns a fault if the job in a request's path may exist although no node has it.
func (h *handler) checkAbsent(r *http.Request) error {
	if id, err := idOf(r); err == nil && h.CheckAbsent != nil && !cluster.Forwarded(r.Context()) {
		return h.CheckAbsent(r.Context(), id)
	}
	return nil
}

// unrestored lists this node while a page of its store may lack jobs.
func (h *handler) unrestored() []skippedNode {
	if h.Unrestored != nil {
		if id := h.Unrestored(); id != "" {
			return []skippedNode{{NodeID: id, Error: "it has yet to restore its jobs from Valkey"}}
		}
	}
	return nil
}

// takeOver serves POST /cluster/takeover/{node}, which moves the jobs of a dead node to the other nodes.
func (h *handler) takeOver(w http.ResponseWriter, r *http.Request) int {
	if h.TakeOver == nil {
		return h.fail(w, r, fault.New(fault.NotFound, "a takeover needs AQUIFER_REPLICATION, which is off on this node"))
	}
	if err := h.drainingFault(); err != nil {
		return h.fail(w, r, err)
	}
	all, err := movesAll(r)
	t := client.Takeover{Node: r.PathValue("node")}
	if err == nil {
		t.Jobs, err = h.TakeOver(r.Context(), t.Node)
	}
	if fault.Is(err, fault.NotFound) && h.Failover != nil {
		var move client.RegionMove
		move, err = h.Failover.TakeOverNode(r.Context(), t.Node, all)
		t.Jobs, t.Move = move.Jobs, &move
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, t)
}
