// Package fleet serves GET /fleet, the state of every region and node, which the console's Regions page draws,
// GET /fleet/health and POST /fleet/reload.
//
// The node asks one node of each other region, and that node asks the members of its cluster. A report therefore costs one request
// to each other region, and covers the nodes behind a region's load balancer.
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
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/fleet/diagnosis"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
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

var errOlderRelease = errors.New("the node runs an earlier release, which lacks the route")

// Service collects reports and passes reloads on. It is safe for concurrent use.
type Service struct {
	NodeID string
	// Regions is nil if none are configured.
	Regions *redirect.Router
	// Members returns the members of this node's cluster, or nil without a cluster.
	Members  func() []cluster.Member
	Load     func() Load
	Draining func() bool
	// Vanished returns the former members that have dropped out unannounced. It is nil without a cluster.
	Vanished func() []string
	// Reload reloads this node, and Compare compares its configuration with those of the other members.
	Reload  func(force bool) (client.Reloaded, error)
	Compare func(context.Context) (differing, unknown []string)

	Listing *Listing
	Census  *census.Table
	Checks  func(context.Context) diagnosis.Checks
	// Copies returns what Valkey shows of an absent node's jobs. It is nil without replication.
	Copies func(ctx context.Context, region, id string) (waiting int, takenOver bool)

	Seal      cluster.Seal
	Transport http.RoundTripper
}

// Routes returns the public routes, and those through which they reach other nodes.
func (s *Service) Routes() []mux.Route {
	region := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == checksQuery {
			httpjson.Write(w, http.StatusOK, s.checkCluster(r.Context()))
			return
		}
		httpjson.Write(w, http.StatusOK, s.localNodes(r.Context()))
	}
	node := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == checksQuery {
			httpjson.Write(w, http.StatusOK, s.checkSelf(r.Context()))
			return
		}
		httpjson.Write(w, http.StatusOK, s.self())
	}
	return []mux.Route{
		{Pattern: "GET /fleet", Access: mux.API, Handler: http.HandlerFunc(s.serveFleet)},
		{Pattern: "GET /fleet/health", Access: mux.API, Handler: http.HandlerFunc(s.serveHealth)},
		{Pattern: "GET " + regionPath, Access: mux.Peer, Handler: http.HandlerFunc(region)},
		{Pattern: "GET " + nodePath, Access: mux.Peer, Handler: http.HandlerFunc(node)},
		{Pattern: "POST /cluster/forget/{node}", Access: mux.Admin, Handler: http.HandlerFunc(s.serveForget)},
		{Pattern: "POST /fleet/reload", Access: mux.Admin, Handler: WithForce(s.serveReload)},
		{Pattern: "POST " + regionReloadPath, Access: mux.Peer, Handler: WithForce(s.serveRegionReload)},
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
	status := s.Regions.Status()
	regions := inParallel(append(status.Regions, redirect.RegionStatus{Name: status.Self}), func(r redirect.RegionStatus) Region {
		if r.Name == status.Self {
			return Region{Name: r.Name, State: redirect.Live, Nodes: s.localNodes(ctx)}
		}
		return s.askRegion(ctx, r)
	})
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
	if err := s.send(ctx, http.MethodGet, "", r.URL+regionPath, &nodes); err != nil && !errors.Is(err, errOlderRelease) {
		region.Error = err.Error()
	}
	region.Nodes = append(region.Nodes, nodes...)
	return region
}

// localNodes asks the members of this node's cluster in parallel, and returns them with this node, ordered by ID.
func (s *Service) localNodes(ctx context.Context) []Node {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	nodes := inParallel(s.peers(), func(m cluster.Member) Node { return s.askNode(ctx, m) })
	nodes = append(nodes, s.self())
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	return nodes
}

func (s *Service) askNode(ctx context.Context, m cluster.Member) (node Node) {
	switch err := s.send(ctx, http.MethodGet, m.ID, m.Address+nodePath, &node); {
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

// send sends a signed request and decodes the response into report. to is the receiver's ID, or "" if it is not known.
func (s *Service) send(ctx context.Context, method, to, url string, report any) error {
	req, err := http.NewRequestWithContext(ctx, method, url, http.NoBody)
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
	case http.StatusUnprocessableEntity, http.StatusUnauthorized: // a node has rejected its files, or the request
		var body struct {
			Error string `json:"error"`
		}
		_ = json.UnmarshalRead(io.LimitReader(resp.Body, maxReportBytes), &body) // the status then has to do
		if resp.StatusCode == http.StatusUnauthorized && body.Error != cluster.ErrSealNotForUs.Error() {
			return signatureError("status 401: " + body.Error)
		}
		return errors.New(cmp.Or(body.Error, resp.Status))
	default:
		return fmt.Errorf("the response had status %d", resp.StatusCode)
	}
}

// peers returns the other members of this node's cluster.
func (s *Service) peers() []cluster.Member {
	return slices.DeleteFunc(slices.Clone(s.Members()), func(m cluster.Member) bool { return m.ID == s.NodeID })
}

// inParallel returns the result of ask for each item.
func inParallel[T, R any](items []T, ask func(T) R) []R {
	results := make([]R, len(items))
	var asking sync.WaitGroup
	for i, item := range items {
		asking.Go(func() { results[i] = ask(item) })
	}
	asking.Wait()
	return results
}
