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

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/httpjson"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// The requests of a reload have no body: each node reads its own files.

const (
	regionReloadPath = "/fleet/region/reload"

	// nodeReloadTimeout covers the check of the backends. regionReloadTimeout also covers the comparison that follows.
	nodeReloadTimeout   = 7 * time.Second
	regionReloadTimeout = nodeReloadTimeout + 3*time.Second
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
	var status redirect.Status
	if s.Regions != nil {
		status = s.Regions.Status()
	}
	byRegion := inParallel(append(status.Regions, redirect.RegionStatus{Name: status.Self}), func(r redirect.RegionStatus) (nodes []client.NodeReload) {
		if r.Name == status.Self {
			nodes = s.reloadCluster(ctx, force)
		} else if r.State != redirect.Asleep {
			nodes = s.reloadRegion(ctx, r, force)
		}
		for i := range nodes {
			nodes[i].Region = r.Name
		}
		return nodes
	})
	nodes := slices.Concat(byRegion...)
	if status.DiscoveryError != "" {
		nodes = append(nodes, client.NodeReload{Error: "the list of regions may be incomplete: " + status.DiscoveryError})
	}
	slices.SortFunc(nodes, func(a, b client.NodeReload) int {
		return cmp.Or(cmp.Compare(a.Region, b.Region), cmp.Compare(a.Node, b.Node))
	})
	httpjson.Write(w, http.StatusOK, client.FleetReload{Nodes: nodes})
}

func (s *Service) serveRegionReload(w http.ResponseWriter, r *http.Request, force bool) {
	httpjson.Write(w, http.StatusOK, s.reloadCluster(context.WithoutCancel(r.Context()), force))
}

// reloadCluster reloads this node and the other members.
func (s *Service) reloadCluster(ctx context.Context, force bool) []client.NodeReload {
	own := make(chan client.NodeReload, 1)
	go func() {
		result, err := s.Reload(force)
		own <- outcomeOf(s.NodeID, result, err)
	}()
	peers := slices.DeleteFunc(s.peers(), func(m cluster.Member) bool { return m.State == cluster.Offline })
	nodes := inParallel(peers, func(m cluster.Member) client.NodeReload { return s.reloadNode(ctx, m.ID, m.Address, force) })
	self := <-own
	if differing, _ := s.Compare(ctx); len(differing) > 0 {
		self.Warnings = append(self.Warnings, "the configuration still differs from that of "+strings.Join(differing, ", "))
	}
	if s.Vanished != nil {
		for _, id := range s.Vanished() {
			self.Warnings = append(self.Warnings, id+" has dropped out of the cluster; if it still runs, it has not reloaded")
		}
	}
	return append(nodes, self)
}

// reloadNode reloads the node at a base URL. id is "" if it is not known.
func (s *Service) reloadNode(ctx context.Context, id, url string, force bool) client.NodeReload {
	ctx, cancel := context.WithTimeout(ctx, nodeReloadTimeout)
	defer cancel()
	var result client.Reloaded
	err := s.send(ctx, http.MethodPost, id, url+"/reload"+forceQuery(force), &result)
	return outcomeOf(cmp.Or(id, result.Node), result, err)
}

func outcomeOf(id string, result client.Reloaded, err error) client.NodeReload {
	if err != nil {
		return client.NodeReload{Node: id, Error: err.Error()}
	}
	return client.NodeReload{Node: id, Sources: result.Sources, Warnings: result.Warnings}
}

// reloadRegion has one node of another region reload its cluster. It also tries a region that is down, whose nodes may only be unready.
func (s *Service) reloadRegion(ctx context.Context, r redirect.RegionStatus, force bool) (nodes []client.NodeReload) {
	ctx, cancel := context.WithTimeout(ctx, regionReloadTimeout)
	defer cancel()
	urls := []string{r.URL}
	for _, n := range s.Regions.Nodes()[r.Name] {
		if n.URL != r.URL {
			urls = append(urls, n.URL)
		}
	}
	var err error
	for _, url := range urls {
		if err = s.send(ctx, http.MethodPost, "", url+regionReloadPath+forceQuery(force), &nodes); err == nil {
			break
		}
	}
	expected := r.Nodes
	switch {
	case errors.Is(err, errOlderRelease): // such nodes reload only themselves, and a load balancer may hide some
		nodes = inParallel(urls, func(url string) client.NodeReload { return s.reloadNode(ctx, "", url, force) })
		expected = max(expected, len(s.askRegion(ctx, r).Nodes))
	case err != nil:
		return []client.NodeReload{{Error: err.Error()}}
	}
	if len(nodes) < expected {
		nodes = append(nodes, client.NodeReload{Error: fmt.Sprintf("the reload has reached only %d of %d nodes", len(nodes), expected)})
	}
	return nodes
}
