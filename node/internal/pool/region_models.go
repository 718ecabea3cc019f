package pool

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// regionListTimeout is how long a client's request for the models waits for the list of another region.
const regionListTimeout = 2 * time.Second

// regionCheck returns a check that fetches the model list of a region for a client, or nil if the region is down. The caller holds
// Registry.mu.
func (r *Registry) regionCheck(m *member, q *job.Request) *check {
	at := slices.IndexFunc(m.region.nodes, m.region.serves)
	if at < 0 {
		return nil
	}
	call := &hop.Call{
		User: q.UserID, Priority: q.Priority, Spilled: true, MaxWait: spillPatience,
		Route: q.PoolID, To: m.region.nodes[at].Node,
	}
	c := newCheck(q.PoolID, m, newSampleCall(q.URL, q.Headers))
	c.hop = func(ctx context.Context, request egress.Request) (*http.Response, error) {
		request.Deadline = time.Now().Add(regionListTimeout)
		return r.fleet.client.Do(ctx, call, request)
	}
	return c
}
