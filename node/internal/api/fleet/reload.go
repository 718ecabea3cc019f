package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// The requests of a reload have no body: each node reads its own files.

const (
	regionReloadPath = "/fleet/region/reload"

	// nodeReloadTimeout covers the check of the backends. regionReloadTimeout also covers the comparison that follows.
	nodeReloadTimeout   = 7 * time.Second
	regionReloadTimeout = nodeReloadTimeout + 2*time.Second
)

// WithForce passes a reload's parameter force, which skips the check of the backends, to serve. It rejects an invalid value.
func WithForce(serve func(w http.ResponseWriter, r *http.Request, force bool)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		text := cmp.Or(r.URL.Query().Get("force"), "false")
		force, err := strconv.ParseBool(text)
		if err != nil {
			httpjson.Error(w, http.StatusBadRequest, fmt.Sprintf("force must be true or false, got %.64q", text))
			return
		}
		serve(w, r, force)
	}
}

func forceQuery(force bool) string { return "?force=" + strconv.FormatBool(force) }

func (s *Service) serveReload(w http.ResponseWriter, r *http.Request, force bool) {
	ctx := context.WithoutCancel(r.Context()) // a hang-up must not leave half of the fleet behind
	result, _ := fanout.Ask(ctx, s.Peers, fanout.Request[[]client.NodeReload]{
		Scope: fanout.Fleet, Timeout: regionReloadTimeout,
		Self: func(ctx context.Context) ([]client.NodeReload, error) { return s.reloadCluster(ctx, force), nil },
		Region: func(ctx context.Context, name string) ([]client.NodeReload, error) {
			return s.reloadRegion(ctx, name, force)
		},
	})
	for _, region := range result.Retired {
		warning := "the emptied region " + region + " has not responded; if it still runs, it has not reloaded"
		result.Self[0].Warnings = append(result.Self[0].Warnings, warning)
	}
	result.Regions[s.Census.Region] = result.Self
	var nodes []client.NodeReload
	for region, outcomes := range result.Regions {
		for _, outcome := range outcomes {
			outcome.Region = region
			nodes = append(nodes, outcome)
		}
	}
	for _, m := range result.Missing {
		nodes = append(nodes, client.NodeReload{Region: m.Region, Error: m.Err.Error()})
	}
	slices.SortStableFunc(nodes, func(a, b client.NodeReload) int {
		return cmp.Or(cmp.Compare(a.Region, b.Region), cmp.Compare(a.Node, b.Node))
	})
	httpjson.Write(w, http.StatusOK, client.FleetReload{Nodes: nodes})
}

func (s *Service) serveRegionReload(w http.ResponseWriter, r *http.Request, force bool) {
	httpjson.Write(w, http.StatusOK, s.reloadCluster(context.WithoutCancel(r.Context()), force))
}

// reloadCluster reloads this node and the other members.
func (s *Service) reloadCluster(ctx context.Context, force bool) []client.NodeReload {
	result, _ := fanout.Ask(ctx, s.Peers, fanout.Request[client.NodeReload]{
		Scope: fanout.Region, Timeout: nodeReloadTimeout,
		Self: func(context.Context) (client.NodeReload, error) {
			reloaded, err := s.Reload(force)
			return outcomeOf(s.NodeID, reloaded, err), nil
		},
		Member: func(ctx context.Context, id string) (client.NodeReload, error) {
			var reloaded client.Reloaded
			err := s.send(ctx, http.MethodPost, id, s.addressOf(id)+"/reload"+forceQuery(force), &reloaded)
			return outcomeOf(id, reloaded, err), err
		},
	})
	nodes := result.All()
	if differing, _ := s.Compare(ctx); len(differing) > 0 {
		nodes[0].Warnings = append(nodes[0].Warnings, "the configuration still differs from that of "+strings.Join(differing, ", "))
	}
	for _, m := range result.Missing {
		if errors.Is(m.Err, fanout.ErrAway) { // it reads its files when it starts
			nodes[0].Warnings = append(nodes[0].Warnings, m.Node+" has dropped out of the cluster; if it still runs, it has not reloaded")
		} else {
			nodes = append(nodes, client.NodeReload{Node: m.Node, Error: m.Err.Error()})
		}
	}
	return nodes
}

func outcomeOf(id string, result client.Reloaded, err error) client.NodeReload {
	if err != nil {
		return client.NodeReload{Node: id, Error: err.Error()}
	}
	return client.NodeReload{Node: id, Sources: result.Sources, Warnings: result.Warnings}
}

// reloadRegion has one node of another region reload its cluster. It also tries a region that is down, whose nodes may only be unready.
func (s *Service) reloadRegion(ctx context.Context, region string, force bool) (nodes []client.NodeReload, err error) {
	r := s.statusOf(region)
	urls := []string{r.URL}
	for _, n := range s.Regions.Nodes()[r.Name] {
		if n.URL != r.URL {
			urls = append(urls, n.URL)
		}
	}
	for _, url := range urls {
		if err = s.send(ctx, http.MethodPost, "", url+regionReloadPath+forceQuery(force), &nodes); err == nil {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	if len(nodes) < r.Nodes {
		nodes = append(nodes, client.NodeReload{Error: fmt.Sprintf("the reload has reached only %d of %d nodes", len(nodes), r.Nodes)})
	}
	return nodes, nil
}
