package targets

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

// v0.13.0 has no table, so its reports carry the totals themselves.

// RegionPathV0130 is the RegionPath of v0.13.0.
const RegionPathV0130 = "/internal/regions/totals"

// ServeV0130 serves RegionPathV0130.
func (d *Divider) ServeV0130(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(m report) (report, error) { return d.withTotals(d.respond(r.Context(), m)), nil })
}

// sendV0130 is send for a peer that lacks RegionPath.
func (d *Divider) sendV0130(ctx context.Context, peers exchange.Peers, id string, m report) (report, error) {
	if m = d.withTotals(m); m.TotalsV0130 == nil {
		return report{}, nil // the table does not have them yet, and the region will report again
	}
	return exchange.Send(ctx, peers, id, RegionPathV0130, m)
}

// withTotals adds to a report the totals that this node has of the report's region.
func (d *Divider) withTotals(m report) report {
	d.mu.Lock()
	defer d.mu.Unlock()
	if m.Region == d.Region {
		m.TotalsV0130 = d.ownTotals()
	} else if r := d.others[m.Region]; r != nil {
		m.TotalsV0130 = r.totals
	}
	return m
}

// totalsV0130 returns the totals in a report, or nil if it has only their digest.
func (m report) totalsV0130() *fleetTotals {
	if m.TotalsV0130 != nil {
		m.TotalsV0130.digest = digestOf(m.TotalsV0130.encode())
	}
	return m.TotalsV0130
}
