package api

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/relay/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/upload"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A repeated request looks for its job this often and at this interval, because the job may be on its way to another node.
const holderTries, holderInterval = 12, 250 * time.Millisecond

// placeVia runs a call on the right node: its owner, the node that has the job that it repeats, or the next owner if this node
// starts to drain meanwhile. forwarded is the status that the client has got from another node, or else 0.
func (h *handler) placeVia(
	w http.ResponseWriter, r *http.Request, route *routing.Route, s intake.Submission, transfer sink.Transfer,
) (got routes.Result, forwarded int, err error) {
	ctx, client := r.Context(), routes.ClientOf(w, r)
	client.Transfer = transfer
	if transfer.Upload != nil { // peers sign whole bodies, so an upload stays at this node
		got, err = h.Via.Do(ctx, route, client, s)
		if fault.Is(err, fault.Draining) && h.ViaOwner != nil {
			forwarded = h.moveUpload(w, r, route, s.Request, transfer.Upload)
		}
		return got, forwarded, err
	}
	hop, _ := cluster.HopOf(r)
	resumes := client.Retry && s.Request.Attached && route.ResumeFor > 0
	if seeksOrphan := resumes && hop.Forwarded && !hop.Decide; seeksOrphan && !h.Draining() {
		return got, 0, fault.New(fault.Draining, "the node has restarted") // the sender goes on to the owner
	}
	onlyJoins := h.Draining() && h.ViaRequests.Closed() && mayRepeat(w, r)
	client.MayMove = h.ViaOwner != nil && !hop.Forwarded && !onlyJoins // the sender of a forwarded call moves it
	mayHaveOrphan := resumes && h.Draining()
	switch {
	case h.ViaOwner != nil && hop.Forwarded:
		forwarded = h.ViaOwner(w, r, s.Request, route.MaxWait)
	case client.MayMove && !mayHaveOrphan:
		forwarded = h.forwardVia(w, r, route, s.Request, resumes)
	}
	for try := 0; forwarded == 0; try++ {
		if try == holderTries || try > 0 && !ctxtime.Sleep(ctx, holderInterval) {
			return got, 0, fault.New(fault.Unavailable,
				"the Idempotency-Key belongs to job %s, which is on a node that cannot serve it now; see GET /jobs/%[1]s", got.ID)
		}
		got, err = h.Via.Do(ctx, route, client, s)
		switch {
		case got.Movable:
			return got, got.Move(func() int { return h.forwardVia(w, r, route, s.Request, resumes) }), err
		case errors.Is(err, routes.ErrElsewhere) && h.ViaHolder != nil:
			forwarded = h.ViaHolder(w, r, s.Request, route.MaxWait)
		default:
			return got, 0, err
		}
	}
	return got, forwarded, nil
}

// moveUpload reads an upload that a draining node will not send, and forwards it like any other call, because git and browsers do not
// retry a 503. It returns 0 if the body is too large for that, or no peer accepts it.
func (h *handler) moveUpload(w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request, body *upload.Body) int {
	if body.Spent() {
		return 0
	}
	whole := *r
	whole.Body = body.Open()
	defer context.AfterFunc(r.Context(), func() { _ = whole.Body.Close() })() // the read of a broken body waits for that
	var err error
	if q.Body, err = h.readViaBody(w, &whole, route); err != nil {
		return 0
	}
	return h.ViaOwner(w, r, q, route.MaxWait)
}

// forwardVia forwards a client's call to its owner. A retry that may resume a call first looks for that on the draining nodes.
func (h *handler) forwardVia(w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request, resumes bool) int {
	if resumes && h.ViaHolder != nil {
		if status := h.ViaHolder(w, r, q, route.MaxWait); status != 0 {
			return status
		}
	}
	return h.ViaOwner(w, r, q, route.MaxWait)
}
