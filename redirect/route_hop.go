package redirect

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
)

// LoadHeader is the response header in which a node reports its load to the other regions. The Router does not interpret it.
const LoadHeader = "X-Aquifer-Route-Loads"

// Node is a live node of another region.
type Node struct {
	Region, URL string
	// RoundTrip is the moving average of the probes' round trips.
	RoundTrip time.Duration
	// Load is the LoadHeader of the latest probe, which ended at Probed.
	Load   string
	Probed time.Time
	// Protocol is the version in the response to that probe.
	Protocol protocol.Version
}

// Nodes returns the live nodes of each other region, and those that report a load although they are not ready. A region without
// either has an empty list.
func (rt *Router) Nodes() map[string][]Node {
	return rt.nodes(func(e *endpoint) bool { return e.live || e.load != "" })
}

// Responding is Nodes for all nodes that respond, such as those of a drained region. It is nil until a discovery has succeeded.
func (rt *Router) Responding() map[string][]Node {
	if !rt.table.discovered.Load() {
		return nil
	}
	return rt.nodes((*endpoint).responds)
}

func (rt *Router) nodes(include func(*endpoint) bool) map[string][]Node {
	all := make(map[string][]Node)
	for region, endpoints := range rt.table.snapshot() {
		all[region] = nil
		for _, e := range endpoints {
			if include(&e) {
				all[region] = append(all[region], Node{
					Region: region, URL: e.url, RoundTrip: e.latency, Load: e.load, Probed: e.measured, Protocol: e.protocol,
				})
			}
		}
	}
	return all
}

// AwaitProbes returns after the first discovery and its probes. A silent node delays that by two seconds.
func (rt *Router) AwaitProbes(ctx context.Context) { chans.Await(ctx, rt.probed) }

// Refresh probes all nodes, including those that would wait for the next poll. It returns when the probes have ended.
func (rt *Router) Refresh(ctx context.Context) { rt.probeAll(ctx) }

// Send signs a request to a node and sends it. bodyHash is the SHA-256 of the request's body. After an error, sent reports whether
// the node may have read the request.
//
// A failure takes the node out of use until it responds to a probe. The request and its response fail if the node is lost.
func (rt *Router) Send(req *http.Request, to Node, bodyHash [32]byte) (resp *http.Response, sent bool, err error) {
	rt.cfg.Seal.SignHash(req, "", bodyHash)
	resp, err = rt.do(req, nodeAddr{to.Region, to.URL}, untilLost)
	return resp, !errors.Is(err, errNotSent), err
}
