package api

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

const (
	// reportTimeout is how long a report waits for a member.
	reportTimeout = 2 * time.Second
	// maxPeerPageBytes limits a peer's response, whose jobs may have long URLs.
	maxPeerPageBytes = 32 << 20
)

var (
	// errRejected is the error of a peer that responds, but does not serve a request. A node rejects a parameter that it
	// does not know, so none applies only a part of a filter.
	errRejected = errors.New("it has rejected the request")
)

// getter reaches the other members, or the other regions.
type getter interface {
	// Get sends a GET for path to one of them, and returns the result of read for the response.
	Get(ctx context.Context, id, path string, read func(status int, body io.Reader) error) error
}

// getJSON returns a function that gets path from a member or a region.
func getJSON[T any](peers getter, path string) func(ctx context.Context, id string) (T, error) {
	return func(ctx context.Context, id string) (got T, err error) {
		err = peers.Get(ctx, id, path, func(status int, body io.Reader) error {
			switch status {
			case http.StatusOK:
				return json.UnmarshalRead(io.LimitReader(body, maxPeerPageBytes), &got)
			case http.StatusBadRequest:
				return errRejected
			default:
				return fmt.Errorf("it responded with status %d", status)
			}
		})
		return got, err
	}
}

func (h *handler) otherRegions() getter { return exchange.Regions{Router: h.Regions} }

// coverage says what a report with a scope covers.
type coverage struct {
	Scope  fanout.Scope `json:"scope,omitzero"`
	Region string       `json:"region,omitzero"` // that of the node that responds
	Nodes  int          `json:"nodes,omitzero"`  // how many have reported
	// LeftOut names the nodes and regions that are outside the scope.
	LeftOut []string `json:"left_out,omitempty"`
}

func (c coverage) nodes() int { return c.Nodes }

// gather gets a report from the other nodes in a scope, and returns them after this node's own. path must have a question mark.
func gather[T interface{ nodes() int }](ctx context.Context, h *handler, scope fanout.Scope, path string, own T) ([]T, coverage, []string) {
	result, _ := fanout.Ask(ctx, h.Peers, fanout.Request[T]{
		Scope: scope, Timeout: reportTimeout, Member: getJSON[T](h.Cluster, path),
		Region: getJSON[T](h.otherRegions(), path+"&scope=region"),
	})
	result.Self = own
	reports, covered := result.All(), coverage{Scope: scope, Region: h.Region, LeftOut: h.Peers.LeftOut(scope)}
	for _, report := range reports {
		covered.Nodes += max(report.nodes(), 1)
	}
	return reports, covered, fanout.Names(result.Missing)
}
