package client

import (
	"context"
	"net/http"
	"net/url"
)

// RegionMove describes the drain or the takeover of a region.
type RegionMove struct {
	Region string `json:"region"`
	// To is the region that takes the jobs. It is empty until a drain has chosen one.
	To string `json:"to,omitempty"`
	// Jobs counts the unfinished jobs and pending webhooks that a takeover has moved, and Left those that remain. In a
	// drain, Left also counts WebSocket transcripts.
	Jobs int `json:"jobs"`
	Left int `json:"left"`
	// Uncopied counts the jobs that a takeover cannot see, because they had no copy when their nodes last reported.
	Uncopied int `json:"uncopied,omitzero"`
	// Done reports that nothing is left, and Blocked that the rest cannot move. Obstacles says why, and what to do.
	Done      bool     `json:"done"`
	Blocked   bool     `json:"blocked"`
	Obstacles []string `json:"obstacles,omitempty"`
}

func (m *RegionMove) valid() bool { return m.Region != "" }

// DrainRegion makes a region fail readiness and hand its jobs to the nearest one. It does not wait for that. all includes the jobs
// for private and loopback addresses.
func (c *Client) DrainRegion(ctx context.Context, region string, all bool) (RegionMove, error) {
	return c.moveRegion(ctx, http.MethodPost, region, "drain", all)
}

// RegionDrain returns the progress of a drain. The error is of kind fault.Conflict if the region is not drained.
func (c *Client) RegionDrain(ctx context.Context, region string) (RegionMove, error) {
	return c.moveRegion(ctx, http.MethodGet, region, "drain", false)
}

// ResumeRegion undoes DrainRegion. The jobs that have moved do not return.
func (c *Client) ResumeRegion(ctx context.Context, region string) error {
	_, err := c.moveRegion(ctx, http.MethodPost, region, "resume", false)
	return err
}

// TakeOverRegion is TakeOver for all nodes of another region, whose jobs move to the region of the client's node. all is as for
// DrainRegion.
func (c *Client) TakeOverRegion(ctx context.Context, region string, all bool) (RegionMove, error) {
	return c.moveRegion(ctx, http.MethodPost, region, "takeover", all)
}

// TakeOverAll is TakeOver, but also moves the jobs for private and loopback addresses out of a lost region.
func (c *Client) TakeOverAll(ctx context.Context, node string) (Takeover, error) {
	return fetch[Takeover](ctx, c, request{method: http.MethodPost, path: "/cluster/takeover/" + url.PathEscape(node), query: allQuery(true)})
}

func (c *Client) moveRegion(ctx context.Context, method, region, command string, all bool) (RegionMove, error) {
	return fetch[RegionMove](ctx, c, request{method: method, path: "/regions/" + url.PathEscape(region) + "/" + command, query: allQuery(all)})
}

func allQuery(all bool) url.Values {
	if !all {
		return nil
	}
	return url.Values{"all": {"true"}}
}
