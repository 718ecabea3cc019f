package client

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/fleetwire"
)

// FleetHealth is the body of GET /fleet/health. Its fields Faults and Notices hold sentences for an operator, and Regions all nodes.
type FleetHealth = fleetwire.Health

// FleetHealth returns what is wrong in any region or node. It takes up to four seconds if some nodes do not respond.
func (c *Client) FleetHealth(ctx context.Context) (FleetHealth, error) {
	return fetch[FleetHealth](ctx, c, request{method: http.MethodGet, path: "/fleet/health"})
}
