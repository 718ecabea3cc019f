package client

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
)

// TrafficReport is the body of GET /traffic. Its field Routes holds the busy routes, and MissingNodes the members that have not responded.
type TrafficReport = trafficwire.Report

// RouteTraffic is the state of a route, with the kinds of request and the clients that have taken its backends' time.
type RouteTraffic = trafficwire.Route

// TrafficRow counts the requests of one kind or client.
type TrafficRow = trafficwire.Row

// Traffic returns the last five minutes of the cluster's routes. It needs an admin token.
func (c *Client) Traffic(ctx context.Context) (TrafficReport, error) {
	return fetch[TrafficReport](ctx, c, request{method: http.MethodGet, path: "/traffic"})
}
