package api

import (
	"maps"
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// originOf describes the sender of a request.
func originOf(r *http.Request) fleetjobs.Origin {
	_, fromPeer := cluster.HopOf(r)
	return fleetjobs.Origin{Peer: fromPeer, Header: cluster.Carried(r.Header), Confinement: auth.Confinement(r)}
}

// clientRelay is the fleetjobs.Relay of a client's GET. It passes a response on as it arrives.
type clientRelay struct {
	h  *handler
	w  http.ResponseWriter
	r  *http.Request
	id job.ID
}

// ToMembers implements fleetjobs.Relay.
func (c clientRelay) ToMembers() *fleetjobs.Reply {
	return sentReply(c.h.Cluster.ToHolder(c.w, c.r, c.id))
}

// HoldMembers implements fleetjobs.Relay.
func (c clientRelay) HoldMembers() *fleetjobs.Reply {
	got := &heldResponse{header: make(http.Header), client: c.w}
	status := c.h.Cluster.ToHolder(got, c.r, c.id)
	if status == 0 || got.out != nil {
		return sentReply(status)
	}
	return &fleetjobs.Reply{Status: status, Header: got.header, Body: got.Bytes()}
}

// ToRegions implements fleetjobs.Relay.
func (c clientRelay) ToRegions() (*fleetjobs.Reply, error) {
	remote, err := c.h.Regions.Lookup(c.r)
	if remote == nil {
		return nil, err
	}
	return sentReply(remote.Relay(c.w)), nil
}

// sentReply returns the Reply for the status of a relayed response, or nil for 0.
func sentReply(status int) *fleetjobs.Reply {
	if status == 0 {
		return nil
	}
	return &fleetjobs.Reply{Status: status, Sent: true}
}

// writeReply responds with another node's response, unless the client has got it already.
func writeReply(w http.ResponseWriter, reply *fleetjobs.Reply) int {
	if !reply.Sent {
		maps.Copy(w.Header(), reply.Header)
		w.WriteHeader(reply.Status)
		_ = httpcopy.NewWriter(w, writeTimeout).Send(reply.Body) // a disconnected client cannot be sent an error
	}
	return reply.Status
}

// respond responds with err, with another node's reply, or else with own.
func (h *handler) respond(
	w http.ResponseWriter, r *http.Request, reply *fleetjobs.Reply, err error, own func() int,
) int {
	switch {
	case err != nil:
		return h.fail(w, r, err)
	case reply != nil:
		return writeReply(w, reply)
	}
	return own()
}

// atHolder serves a GET at the node that has a job. here serves it at this node. It returns the status of its
// response, or an error if it has written none.
func (h *handler) atHolder(w http.ResponseWriter, r *http.Request, id job.ID, here func() (int, error)) int {
	var status int
	reply, err := h.jobs.Find(r.Context(), id, clientRelay{h, w, r, id}, func() (err error) {
		status, err = here()
		return err
	})
	return h.respond(w, r, reply, err, func() int { return status })
}
