package client

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/wire/usagewire"
)

// UsageReport is the body of GET /usage. Its field Usage holds the rows, and MissingNodes the members that have not responded.
type UsageReport = usagewire.Report

// UsageRow has one user's calls, waits, tokens and backend time for one model of a route on one day.
type UsageRow = usagewire.Row

// UsageQuery selects usage. Its zero value selects everything of the last 30 days, which needs an admin token.
type UsageQuery struct {
	// From and To are the first and the last day in UTC: "today", or a date such as "2026-01-31".
	From, To             string
	UserID, Route, Model string
}

// Usage returns the usage of the whole fleet. A user token gets only that of its user.
func (c *Client) Usage(ctx context.Context, q UsageQuery) (UsageReport, error) {
	query := queryOf(map[string]string{"from": q.From, "to": q.To, "user_id": q.UserID, "route": q.Route, "model": q.Model})
	return fetch[UsageReport](ctx, c, request{method: http.MethodGet, path: "/usage", query: query})
}
