// Package fleet serves GET /fleet, the state of every region and node, which the console's Regions page draws,
// GET /fleet/health and POST /fleet/reload.
//
// The node asks one node of each other region, and that node asks the members of its cluster. A report therefore costs one request
// to each other region, and covers the nodes behind a region's load balancer.
package fleet

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/api/fleet/diagnosis"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/redirect"
)

const (
	regionPath = "/fleet/region"
	nodePath   = "/fleet/node"

	nodeTimeout = time.Second

	maxReportBytes = 8 << 20
)

// The states of a Node.
const (
	live     = "live"
	draining = "draining"
	down     = "down"
)

// Service collects reports and passes reloads on. It is safe for concurrent use.
type Service struct {
	NodeID string
	// Regions is nil if none are configured.
	Regions *redirect.Router
	// Members returns the members of this node's cluster, or nil without a cluster.
	Members  func() []cluster.Member
	Load     func() Load
	Draining func() bool
	Peers    *fanout.Peers
	// Reload reloads this node, and Compare compares its configuration with those of the other members.
	Reload  func(force bool) (client.Reloaded, error)
	Compare func(context.Context) (differing, unknown []string)

	Listing *Listing
	Census  *census.Table
	Checks  func(context.Context) diagnosis.Checks
	// Copies counts an absent node's jobs that wait in Valkey or at its holder. It is nil without replication.
	Copies func(ctx context.Context, region, id string) (waiting int, takenOver bool)
	// TakeOverBeforeForget takes over a member that is about to be forgotten, if that is possible now. It may be nil.
	TakeOverBeforeForget func(ctx context.Context, id string) (tookOver bool, err error)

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
	result, _ := fanout.Ask(ctx, s.Peers, fanout.Request[[]Node]{
		Scope: fanout.Fleet, Timeout: nodeTimeout,
		Self: func(ctx context.Context) ([]Node, error) { return s.localNodes(ctx), nil }, Region: s.askRegion,
	})
	status := s.Regions.Status()
	regions := map[string]Region{status.Self: {Name: status.Self, State: redirect.Live, Nodes: result.Self}}
	for _, r := range status.Regions {
		regions[r.Name] = Region{Name: r.Name, State: r.State, Nodes: append([]Node{}, result.Regions[r.Name]...), Error: r.Error}
	}
	for _, m := range result.Missing {
		if r := regions[m.Region]; m.Region != "" {
			regions[m.Region] = Region{Name: m.Region, State: cmp.Or(r.State, redirect.Down), Nodes: []Node{}, Error: cmp.Or(r.Error, m.Err.Error())}
		}
	}
	byName := func(a, b Region) int { return cmp.Compare(a.Name, b.Name) }
	return Report{Self: status.Self, Regions: slices.SortedFunc(maps.Values(regions), byName)}
}

// statusOf returns this node's view of another region.
func (s *Service) statusOf(region string) redirect.RegionStatus {
	for _, r := range s.Regions.Status().Regions {
		if r.Name == region {
			return r
		}
	}
	return redirect.RegionStatus{Name: region}
}

// askRegion returns the nodes of a live region.
func (s *Service) askRegion(ctx context.Context, region string) (nodes []Node, err error) {
	if r := s.statusOf(region); r.State == redirect.Live {
		err = s.send(ctx, http.MethodGet, "", r.URL+regionPath, &nodes)
	}
	return nodes, err
}

// localNodes returns this node and the other members of its cluster, ordered by ID.
func (s *Service) localNodes(ctx context.Context) []Node {
	result, _ := fanout.Ask(ctx, s.Peers, fanout.Request[Node]{Scope: fanout.Region, Timeout: nodeTimeout, Member: s.askNode})
	result.Self = s.self()
	nodes := result.All()
	for _, m := range result.Missing {
		nodes = append(nodes, Node{ID: m.Node, State: down, Error: m.Err.Error()})
	}
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	return nodes
}

func (s *Service) askNode(ctx context.Context, id string) (node Node, err error) {
	address := s.addressOf(id)
	if address == "" {
		return node, errors.New("it has left the cluster")
	}
	err = s.send(ctx, http.MethodGet, id, address+nodePath, &node)
	return node, err
}

// addressOf returns the base URL of a member, or "" if it has just left.
func (s *Service) addressOf(id string) string {
	for _, m := range s.Members() {
		if m.ID == id {
			return m.Address
		}
	}
	return ""
}

func (s *Service) self() Node { return s.withLoad(s.Load()) }

func (s *Service) withLoad(load Load) Node {
	node := Node{ID: s.NodeID, State: live, Load: &load}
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
