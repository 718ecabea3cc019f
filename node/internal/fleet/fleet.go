// Package fleet serves GET /fleet, the state of every region and node, which the console's Regions page draws.
//
// The node asks one node of each other region, and that node asks the members of its cluster. A report therefore costs one request
// to each other region, and covers the nodes behind a region's load balancer. Nothing is collected between requests.
package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/mux"
	"github.com/aquifer-fleet/aquifer/redirect"
)

const (
	regionPath = "/fleet/region"
	nodePath   = "/fleet/node"

	// regionTimeout exceeds nodeTimeout, so that a region with a hung node still reports its other nodes.
	nodeTimeout   = time.Second
	regionTimeout = nodeTimeout + 1500*time.Millisecond

	maxReportBytes = 8 << 20
)

// The states of a Node.
const (
	live     = "live"
	draining = "draining"
	down     = "down"
)

var errOlderRelease = errors.New("the node does not have the route")

// Service collects reports. It is safe for concurrent use.
type Service struct {
	NodeID string
	// Regions returns this node's view of the other regions. It is nil if none are configured.
	Regions func() redirect.Status
	// Members returns the members of this node's cluster, or nil without a cluster.
	Members  func() []cluster.Member
	Load     func() Load
	Draining func() bool

	Seal      cluster.Seal
	Transport http.RoundTripper
}

// Routes returns GET /fleet and the routes through which it asks other nodes.
func (s *Service) Routes() []mux.Route {
	region := func(w http.ResponseWriter, r *http.Request) {
		httpjson.Write(w, http.StatusOK, s.localNodes(r.Context()))
	}
	node := func(w http.ResponseWriter, _ *http.Request) { httpjson.Write(w, http.StatusOK, s.self()) }
	return []mux.Route{
		{Pattern: "GET /fleet", Access: mux.API, Handler: http.HandlerFunc(s.serveFleet)},
		{Pattern: "GET " + regionPath, Access: mux.Peer, Handler: http.HandlerFunc(region)},
		{Pattern: "GET " + nodePath, Access: mux.Peer, Handler: http.HandlerFunc(node)},
	}
}

func (s *Service) serveFleet(w http.ResponseWriter, r *http.Request) {
	if s.Regions == nil {
		httpjson.Error(w, http.StatusNotFound, "the node has no regions configured")
		return
	}
	httpjson.Write(w, http.StatusOK, s.fleet(r.Context()))
}

// fleet asks all regions in parallel.
func (s *Service) fleet(ctx context.Context) Report {
	status := s.Regions()
	regions := make([]Region, len(status.Regions))
	var asking sync.WaitGroup
	for i, r := range status.Regions {
		asking.Go(func() { regions[i] = s.askRegion(ctx, r) })
	}
	local := Region{Name: status.Self, State: redirect.Live, Nodes: s.localNodes(ctx)}
	asking.Wait()
	regions = append(regions, local)
	slices.SortFunc(regions, func(a, b Region) int { return cmp.Compare(a.Name, b.Name) })
	return Report{Self: status.Self, Regions: regions}
}

func (s *Service) askRegion(ctx context.Context, r redirect.RegionStatus) Region {
	region := Region{Name: r.Name, State: r.State, Nodes: []Node{}, Error: r.Error}
	if r.State != redirect.Live {
		return region
	}
	ctx, cancel := context.WithTimeout(ctx, regionTimeout)
	defer cancel()
	var nodes []Node
	if err := s.get(ctx, "", r.URL+regionPath, &nodes); err != nil && !errors.Is(err, errOlderRelease) {
		region.Error = err.Error()
	}
	region.Nodes = append(region.Nodes, nodes...)
	return region
}

// localNodes asks the members of this node's cluster in parallel, and returns them with this node, ordered by ID.
func (s *Service) localNodes(ctx context.Context) []Node {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	peers := slices.DeleteFunc(slices.Clone(s.Members()), func(m cluster.Member) bool { return m.ID == s.NodeID })
	nodes := make([]Node, len(peers))
	var asking sync.WaitGroup
	for i, m := range peers {
		asking.Go(func() { nodes[i] = s.askNode(ctx, m) })
	}
	asking.Wait()
	nodes = append(nodes, s.self())
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	return nodes
}

func (s *Service) askNode(ctx context.Context, m cluster.Member) (node Node) {
	switch err := s.get(ctx, m.ID, m.Address+nodePath, &node); {
	case errors.Is(err, errOlderRelease):
		return Node{ID: m.ID, State: live}
	case err != nil:
		return Node{ID: m.ID, State: down, Error: err.Error()}
	}
	return node
}

func (s *Service) self() Node {
	node := Node{ID: s.NodeID, State: live, Load: new(s.Load())}
	if s.Draining() {
		node.State = draining
	}
	return node
}

// get sends a signed request and decodes the response into report. to is the receiver's ID, or "" if it is not known.
func (s *Service) get(ctx context.Context, to, url string, report any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return err
	}
	s.Seal.Sign(req, to, nil)
	resp, err := s.Transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
		return json.UnmarshalRead(io.LimitReader(resp.Body, maxReportBytes), report)
	case http.StatusNotFound:
		return errOlderRelease
	default:
		return fmt.Errorf("the response had status %d", resp.StatusCode)
	}
}
