package api

import (
	"errors"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

// A repeated request looks for its job this often and at this interval, because the job may be on its way to another node.
const holderTries, holderInterval = 12, 250 * time.Millisecond

// placeVia runs a call on the right node: its owner, the node that has the job of its idempotency key, or the next owner if this node
// starts to drain meanwhile. forwarded is the status that the client has got from another node, or else 0.
func (h *handler) placeVia(
	w http.ResponseWriter, r *http.Request, route *routing.Route, s intake.Submission,
) (got routes.Result, forwarded int, err error) {
	ctx := r.Context()
	if h.ViaOwner != nil {
		forwarded = h.ViaOwner(w, r, s.Request, route.MaxWait)
	}
	for try := 0; forwarded == 0; try++ {
		if try == holderTries || try > 0 && !ctxtime.Sleep(ctx, holderInterval) {
			return got, 0, fault.New(fault.Unavailable,
				"the Idempotency-Key belongs to job %s, which is on a node that cannot serve it now; see GET /jobs/%[1]s", got.ID)
		}
		got, err = h.Via.Do(ctx, route, routes.ClientOf(w, r), s)
		switch {
		case got.Movable && h.ViaOwner != nil && !cluster.Forwarded(ctx): // the sender of a forwarded call moves it
			return got, h.ViaOwner(w, r, s.Request, route.MaxWait), err
		case errors.Is(err, routes.ErrElsewhere) && h.ViaHolder != nil:
			forwarded = h.ViaHolder(w, r, s.Request, route.MaxWait)
		default:
			return got, 0, err
		}
	}
	return got, forwarded, nil
}
