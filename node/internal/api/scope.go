package api

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// reportTimeout is how long a report waits for a member.
const reportTimeout = 2 * time.Second

func (h *handler) otherRegions() fanout.Getter { return exchange.Regions{Router: h.Regions} }

// coverage says what a report with a scope covers.
type coverage struct {
	Scope  fanout.Scope `json:"scope,omitzero"`
	Region string       `json:"region,omitzero"` // that of the node that responds
	Nodes  int          `json:"nodes,omitzero"`  // how many have reported
	// LeftOut names the nodes and regions that are outside the scope.
	LeftOut []string `json:"left_out,omitempty"`
}

func (c coverage) nodes() int { return c.Nodes }

// isSummed reports whether a response becomes part of a sum over nodes, at this node or at the peer that asks.
func isSummed(r *http.Request, scope fanout.Scope) bool {
	_, fromPeer := cluster.HopOf(r)
	return scope != "" || fromPeer
}

// gather gets a report from the other nodes in a scope, and returns them after this node's own. path must have a question mark.
func gather[T interface{ nodes() int }](ctx context.Context, h *handler, scope fanout.Scope, path string, own T) ([]T, coverage, []string) {
	result, _ := fanout.Ask(ctx, h.Peers, fanout.Request[T]{
		Scope: scope, Timeout: reportTimeout, Member: fanout.GetJSON[T](h.Cluster, path),
		Region: func(ctx context.Context, name string) (T, error) {
			report, err := fanout.GetJSON[T](h.otherRegions(), path+"&scope=region")(ctx, name)
			if err == nil && report.nodes() == 0 { // an older release has ignored the scope, and described one node
				err = errors.ErrUnsupported
			}
			return report, err
		},
	})
	result.Self = own
	reports, covered := result.All(), coverage{Scope: scope, Region: h.Region, LeftOut: h.Peers.LeftOut(scope)}
	for _, report := range reports {
		covered.Nodes += max(report.nodes(), 1)
	}
	return reports, covered, fanout.Names(result.Missing)
}
