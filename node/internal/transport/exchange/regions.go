package exchange

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"

	"github.com/aquifer-fleet/aquifer/redirect"
)

const maxResponseBytes = 1 << 20

// Regions is the Peers whose IDs are the other regions. A message reaches any one node of a region, which may be behind a load
// balancer, so that node must respond for its whole cluster.
type Regions struct{ Router *redirect.Router }

// PeerIDs returns the regions that have nodes, whether or not those respond.
func (g Regions) PeerIDs() (names []string) {
	for _, r := range g.Router.Status().Regions {
		if r.State != redirect.Asleep {
			names = append(names, r.Name)
		}
	}
	return names
}

// AllAsleep reports whether discovery has found no node of another region.
func (g Regions) AllAsleep() bool { return g.Router.Responding() != nil && len(g.PeerIDs()) == 0 }

// Post tries the responding nodes of a region in turn, because one may have stopped or may lack the route.
func (g Regions) Post(ctx context.Context, region, path string, body []byte) (response []byte, err error) {
	nodes := g.Router.Responding()[region]
	if len(nodes) == 0 {
		return nil, fmt.Errorf("region %s is down", region)
	}
	for _, node := range nodes {
		if response, err = g.PostTo(ctx, node, path, body); err == nil {
			break
		}
	}
	return response, err
}

// PostTo is Post for one node. The error for a route that the node lacks wraps errors.ErrUnsupported.
func (g Regions) PostTo(ctx context.Context, node redirect.Node, path string, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, node.URL+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json") // as between members
	req.Header["Idempotency-Key"] = nil                // the transport retries on a stale connection, so the node is not marked as down
	resp, _, err := g.Router.Send(req, node, sha256.Sum256(body))
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	response, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if resp.StatusCode == http.StatusNotFound {
		return nil, fmt.Errorf("status %d: %w", resp.StatusCode, errors.ErrUnsupported)
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("status %d", resp.StatusCode)
	}
	return response, err
}

// Get sends a signed GET to a region, and returns the result of read for the response, whatever its status.
func (g Regions) Get(ctx context.Context, region, path string, read func(status int, body io.Reader) error) error {
	return g.Do(ctx, region, Call{Method: http.MethodGet, Path: path}, func(resp *http.Response) error { return read(resp.StatusCode, resp.Body) })
}

// PostAndRead is Get for a POST with a JSON body.
func (g Regions) PostAndRead(ctx context.Context, region, path string, body []byte, read func(int, io.Reader) error) error {
	c := Call{Method: http.MethodPost, Path: path, Header: http.Header{"Content-Type": {"application/json"}}, Body: body}
	return g.Do(ctx, region, c, func(resp *http.Response) error { return read(resp.StatusCode, resp.Body) })
}

// Call is a request to a region. Path may have a query string.
type Call struct {
	Method, Path string
	Header       http.Header
	Body         []byte
}

// Do is Get for any request. A request other than a GET goes to a second node only if the first has not got it.
func (g Regions) Do(ctx context.Context, region string, c Call, read func(*http.Response) error) error {
	for _, node := range g.Router.Responding()[region] {
		req, err := http.NewRequestWithContext(ctx, c.Method, node.URL+c.Path, bytes.NewReader(c.Body))
		if err != nil {
			return err
		}
		maps.Copy(req.Header, c.Header)
		req.Header["Idempotency-Key"] = nil // as in PostTo
		resp, sent, err := g.Router.Send(req, node, sha256.Sum256(c.Body))
		if err == nil {
			err = read(resp)
			_ = resp.Body.Close() // it was only read
			return err
		}
		if sent && c.Method != http.MethodGet {
			break
		}
	}
	return errors.New("it does not respond")
}

// Host returns the host[:port] of a node of a region, or "" if it has none.
func (g Regions) Host(region string) string {
	for _, r := range g.Router.Status().Regions {
		if u, err := url.Parse(r.URL); err == nil && r.Name == region {
			return u.Host
		}
	}
	return ""
}
