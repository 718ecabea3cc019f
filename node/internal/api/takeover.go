package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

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
		t.Jobs, err = h.TakeOver(r.Context(), t.Node, all)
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
