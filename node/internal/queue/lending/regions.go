package lending

import (
	"context"
	"encoding/json"
	"strings"
	"time"
)

// RegionPath is Path for borrowers in other regions.
const RegionPath = "/internal/regions/leases"

// regionSeparator is in no name of a region or a node.
const regionSeparator = "\x00"

// nodeID returns the key of a node among the lenders and the borrowers. region is empty for a member.
func nodeID(region, id string) string {
	if region == "" {
		return id
	}
	return region + regionSeparator + id
}

func isForeign(id string) bool { return strings.Contains(id, regionSeparator) }

// foreignLenders returns the nodes of the other regions.
func (l *Leases) foreignLenders() (ids []string) {
	if l.cfg.Abroad == nil {
		return nil
	}
	for region, members := range l.cfg.Abroad() {
		for _, id := range members {
			ids = append(ids, nodeID(region, id))
		}
	}
	return ids
}

// post sends a request to a member, or to the region of a foreign lender.
func (l *Leases) post(ctx context.Context, id string, req request) ([]byte, error) {
	send, path := l.cfg.Peers.Post, Path
	if region, member, foreign := strings.Cut(id, regionSeparator); foreign {
		send, path = l.cfg.Regions.Post, RegionPath
		req.Region = l.cfg.Region
		req.To = member
		id = region
	}
	body, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	return send(ctx, id, path, body)
}

// relay passes a foreign borrower's request to the member that it names. After a failure the response is empty, so
// that the borrower neither tries this region's other nodes nor takes this one for down.
func (l *Leases) relay(ctx context.Context, req *request) (resp response) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout/2)
	defer cancel()
	body, err := json.Marshal(req)
	if err == nil {
		body, err = l.cfg.Peers.Post(ctx, req.To, RegionPath, body)
	}
	if err != nil || json.Unmarshal(body, &resp) != nil {
		return response{}
	}
	return resp
}

// lendAbroad is lend for a borrower whose region may have another number of nodes, and so shares of another size.
// Amounts travel in the borrower's shares.
func (l *Leases) lendAbroad(req *request, c claim, now time.Time) Amount {
	here := max(l.cfg.Limits.Terms(c.Key).Nodes, 1)
	there := max(c.Terms.Nodes, 1)
	c.Terms.Nodes = here
	c.Holding.Shares *= float64(here) / float64(there)
	if c.Key.Part == PartPublic {
		c.Holding.Slots = (c.Holding.Slots*here + there - 1) / there
	}
	grant := l.lend(req, c, now)
	grant.Shares *= float64(there) / float64(here)
	if c.Key.Part == PartPublic {
		grant.Slots = grant.Slots * there / here
	}
	return grant
}
