package client

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
)

// FleetHealth is the body of GET /fleet/health. Its fields Faults and Notices hold sentences for an operator, and Regions all nodes.
type FleetHealth = fleetwire.Health

// FleetHealth returns what is wrong in any region or node. It takes up to four seconds if some nodes do not respond.
func (c *Client) FleetHealth(ctx context.Context) (FleetHealth, error) {
	return c.FleetHealthIn(ctx, "")
}

// FleetHealthIn is FleetHealth with only the outages, overrides and undelivered webhooks of the nodes in a scope.
func (c *Client) FleetHealthIn(ctx context.Context, scope string) (FleetHealth, error) {
	query := queryOf(map[string]string{"scope": scope})
	return fetch[FleetHealth](ctx, c, request{method: http.MethodGet, path: "/fleet/health", query: query})
}
