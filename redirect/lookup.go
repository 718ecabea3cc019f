package redirect

import (
	"context"
	"maps"
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/chans"
)

// Lookup sends a request about a job, such as GET /jobs/{id}, to all other regions at once. It returns the response of the
// region that has the job, which the caller must relay. Only a body from r.GetBody is sent.
//
// It returns nil, nil if every region that is awake responds with 404, or if a peer sent r. It returns an *UnknownError if
// no region has the job and one could not be asked.
func (rt *Router) Lookup(r *http.Request) (*Response, error) {
	if _, fromPeer := cluster.HopOf(r); fromPeer {
		return nil, nil //nolint:nilnil // the first node asks the other regions
	}
	if !chans.Await(r.Context(), rt.probed) {
		return nil, r.Context().Err()
	}
	type reply struct {
		resp *Response
		err  error
	}
	regions := rt.table.snapshot()
	maps.DeleteFunc(regions, func(region string, nodes []endpoint) bool {
		return len(nodes) > 0 && !nodes[0].responds() && rt.cfg.Retired(region)
	})
	replies, done := make(chan reply), make(chan struct{})
	defer close(done)
	for region, nodes := range regions {
		go func() {
			resp, err := rt.ask(r.Context(), r, region, nodes)
			select {
			case replies <- reply{resp, err}:
			case <-done:
				if resp != nil {
					resp.exchange.close()
				}
			}
		}()
	}
	var unknown error
	for range regions {
		switch got := <-replies; {
		case got.resp != nil:
			return got.resp, nil
		case got.err != nil:
			unknown = got.err
		}
	}
	return nil, unknown
}

// ask sends r to one region. It returns nil, nil if the region does not have the job or is asleep.
func (rt *Router) ask(ctx context.Context, r *http.Request, region string, nodes []endpoint) (resp *Response, err error) {
	for _, e := range nodes {
		err = &UnknownError{Region: region}
		if !e.responds() {
			break
		}
		x, sendErr := rt.roundTrip(ctx, r, outgoing{to: nodeAddr{region, e.url}, path: r.URL.RequestURI(), body: cluster.ReplayableBody(r)})
		switch {
		case sendErr == nil && x.StatusCode == http.StatusNotFound:
			x.reject()
			return nil, nil //nolint:nilnil // see above
		case sendErr == nil && x.StatusCode < http.StatusInternalServerError && x.StatusCode != http.StatusUnauthorized:
			return x.accept(region), nil
		case sendErr == nil:
			x.reject()
		}
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			break // A redrive must not be sent twice.
		}
	}
	return nil, err
}
