package fleet

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/fleet/diagnosis"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/redirect"
)

const (
	// checksQuery makes the routes between nodes respond with checkedNode in place of Node.
	checksQuery = "checks"

	// Each timeout covers the one before it.
	checksTimeout  = 1500 * time.Millisecond
	membersTimeout = checksTimeout + 500*time.Millisecond
	surveyTimeout  = membersTimeout + time.Second

	copiesTimeout = time.Second
)

// checkedNode is a Node with its checks.
type checkedNode struct {
	Node
	Checks   diagnosis.Checks `json:"checks"`
	Rejected bool             `json:"rejected,omitempty"` // Error is a signatureError
}

// source is a request of a survey, and its outcome. Without a URL, it stands for this node's cluster.
type source struct {
	region, url string
	whole       bool // the node at url reports for its cluster

	nodes []checkedNode
	err   error
}

func (s *Service) serveHealth(w http.ResponseWriter, r *http.Request) {
	scope, err := fanout.ParseScope(r.URL.Query().Get("scope"), fanout.Fleet)
	if invalid, ok := errors.AsType[*fault.Error](err); ok {
		httpjson.Error(w, http.StatusBadRequest, invalid.Detail)
		return
	}
	httpjson.Write(w, http.StatusOK, s.health(r.Context(), scope))
}

// health asks all nodes, and judges their reports.
func (s *Service) health(ctx context.Context, scope fanout.Scope) fleetwire.Health {
	survey := merge(s.NodeID, s.askAll(ctx))
	survey.Scope = scope
	survey.NamesClients = caller.IsAdmin(ctx) || !*survey.Self.Tokens
	ctx, cancel := context.WithTimeout(ctx, copiesTimeout)
	defer cancel()
	survey.Absent = inParallel(survey.Absent, func(a diagnosis.Absent) diagnosis.Absent {
		if s.Copies != nil && (!a.Leaving || a.Jobs > 0) {
			a.Copies, a.TakenOver = s.Copies(ctx, a.Region, a.ID)
		}
		a.TakenOver = a.TakenOver || a.Has(census.TakenOver) && a.Jobs > 0
		return a
	})
	return diagnosis.Diagnose(survey)
}

// askAll asks every listed address for itself, because it may be unready or outside its cluster. It also asks one node of each
// region for its cluster, which a load balancer may hide. The first result is that of this node's cluster.
func (s *Service) askAll(ctx context.Context) []source {
	sources := []source{{}}
	if s.Regions != nil {
		for _, r := range s.Regions.Status().Regions {
			if r.URL != "" {
				sources = append(sources, source{region: r.Name, url: r.URL, whole: true})
			}
		}
		for _, r := range s.Listing.Last() {
			for _, url := range r.URLs {
				sources = append(sources, source{region: r.Name, url: url})
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	return inParallel(sources, func(from source) source {
		switch {
		case from.url == "":
			from.nodes = s.checkCluster(ctx)
		case from.whole:
			from.err = s.send(ctx, http.MethodGet, "", from.url+regionPath+"?"+checksQuery, &from.nodes)
		default:
			from.nodes = make([]checkedNode, 1)
			from.err = s.send(ctx, http.MethodGet, "", from.url+nodePath+"?"+checksQuery, &from.nodes[0])
		}
		return from
	})
}

// checkCluster returns this node first, and then the other members. It also tries the former ones, because a node that has lost Valkey
// or gossip drops out while it runs.
func (s *Service) checkCluster(ctx context.Context) []checkedNode {
	ctx, cancel := context.WithTimeout(ctx, membersTimeout)
	defer cancel()
	members := append([]cluster.Member{{ID: s.NodeID}}, s.peers()...)
	region := s.Census.Region
	for _, e := range s.Census.Entries() {
		isMember := slices.ContainsFunc(members, func(m cluster.Member) bool { return m.ID == e.ID })
		if e.Region == region && e.Address != "" && !e.Leaving && !isMember {
			members = append(members, cluster.Member{ID: e.ID, Address: e.Address})
		}
	}
	nodes := inParallel(members, func(m cluster.Member) (node checkedNode) {
		if m.ID == s.NodeID {
			return s.checkSelf(ctx)
		}
		err := s.send(ctx, http.MethodGet, m.ID, m.Address+nodePath+"?"+checksQuery, &node)
		if err != nil && m.State == cluster.Active {
			return checkedNode{ID: m.ID, State: down, Error: err.Error(), Rejected: isRejection(err)}
		}
		return node
	})
	return slices.DeleteFunc(nodes, func(n checkedNode) bool { return n.State == "" })
}

func (s *Service) checkSelf(ctx context.Context) checkedNode {
	ctx, cancel := context.WithTimeout(ctx, checksTimeout)
	defer cancel()
	// A survey reads no metrics, because each reading starts another survey.
	load := Load{Peers: PeerRegions(s.Regions, prometheus.Gatherers{})}
	return checkedNode{Node: s.withLoad(load), Checks: s.Checks(ctx)}
}

// signatureError is the reason for which a node has rejected this node's secret or clock.
type signatureError string

func (e signatureError) Error() string { return string(e) }

func isRejection(err error) bool {
	_, ok := errors.AsType[signatureError](err)
	return ok
}

// merge combines the results of askAll, in which a node may occur several times.
func merge(selfID string, sources []source) diagnosis.Survey {
	survey := diagnosis.Survey{Now: time.Now()}
	nodes, absent := make(map[string]diagnosis.Node), make(map[string]diagnosis.Absent)
	for _, from := range sources {
		if from.err != nil {
			if !from.whole {
				failure := diagnosis.Failure{Region: from.region, URL: from.url, Error: from.err.Error(), Rejected: isRejection(from.err)}
				survey.Failures = append(survey.Failures, failure)
			}
			continue
		}
		for _, n := range from.nodes {
			region := cmp.Or(from.region, nodes[selfID].Region)
			if n.State == down {
				absent[n.ID] = n.asAbsent(region)
				continue
			}
			node, seen := nodes[n.ID]
			if !seen {
				node = n.asPresent()
			}
			node.ListedAs = from.region
			nodes[n.ID] = node
		}
	}
	survey.Self = nodes[selfID]
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		survey.Nodes = append(survey.Nodes, nodes[id])
	}
	for _, e := range knownNodes(survey.Nodes, absent) {
		if _, present := nodes[e.ID]; !present {
			a := absent[e.ID]
			a.Entry = e
			survey.Absent = append(survey.Absent, a)
		}
	}
	return survey
}

// knownNodes returns the latest entry of each node that is mentioned anywhere.
func knownNodes(nodes []diagnosis.Node, absent map[string]diagnosis.Absent) (entries []census.Entry) {
	for _, a := range absent {
		entries = append(entries, a.Entry)
	}
	for _, n := range nodes {
		entries = append(entries, n.Census...)
		for _, id := range n.Vanished {
			entries = append(entries, census.Entry{ID: id, Region: n.Region})
		}
	}
	return census.Latest(entries)
}

func (n checkedNode) asAbsent(region string) diagnosis.Absent {
	a := diagnosis.Absent{ID: n.ID, Region: region, Listed: true}
	if n.Rejected {
		a.Rejection = n.Error
	}
	return a
}

func (n checkedNode) asPresent() diagnosis.Node {
	node := diagnosis.Node{Checks: n.Checks, ID: n.ID, Draining: n.State == draining, Sees: make(map[string]redirect.State)}
	if n.Load != nil {
		for _, peer := range n.Load.Peers {
			node.Sees[peer.Region] = peer.State
		}
	}
	return node
}
