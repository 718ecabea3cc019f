package batches

import (
	"context"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A job keeps its URL and pool, but a batch must follow its route. When the route changes, the driver withdraws the lines that wait,
// which frees their idempotency keys, and submits them again like any line without a job. Lines in flight finish.

// address is where a line's job is sent.
type address struct{ url, pool string }

func addressOf(q *job.Request) address { return address{q.URL, q.PoolID} }

// destination is how the current routes send the lines of a batch.
type destination struct {
	address
	route   *routing.Route
	headers []job.Header
	// err says why no line can be sent until the routes change. The other fields are then zero.
	err error
}

// resolve returns the batch's destination.
func (d *driver) resolve() destination {
	route, url, err := d.service.Routes.Routes().Resolve(d.Path, d.Query)
	switch {
	case fault.Is(err, fault.NotFound):
		err = fault.New(fault.Unavailable, "the route %s no longer exists; restore it, or cancel the batch", d.Owner.Route)
	case err == nil && route.HasKeys && !slices.ContainsFunc(d.Headers, routing.IsKeyPlaces):
		err = fault.New(fault.Unavailable,
			"the route %s now has API keys, which only a new batch may use; restore the route, or cancel the batch", d.Owner.Route)
	}
	if err != nil {
		return destination{err: err}
	}
	headers := d.Headers
	if route.Pool == "" { // only a pool removes the header
		headers = slices.DeleteFunc(slices.Clone(headers), routing.IsKeyPlaces)
	}
	return destination{address: address{url, route.Pool}, route: route, headers: headers}
}

// withdrawStale discards the jobs of the stale lines, on whichever nodes they wait.
func (d *driver) withdrawStale(ctx context.Context) error {
	for _, n := range d.stale {
		d.Awaited.remove(n) // its job is about to vanish, and not with a node
	}
	return d.inspect(ctx, slices.Clone(d.stale), query{WithdrawLines: true})
}
