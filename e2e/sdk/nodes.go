package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// startRoute starts a node or a cluster with a route to url, and returns the address for the client.
func (s scenario) startRoute(ctx context.Context, rig *harness.Rig, binary, url string) (addr string, err error) {
	settings := ""
	if s.resumeFor > 0 {
		settings = ", resume_for: " + s.resumeFor.String()
	}
	config := fmt.Sprintf("routes:\n  %s: {url: %q%s}\n", s.client.api.name, url, settings)
	a, err := harness.NewNode("a", binary, filepath.Join(rig.Dir, "a"), config)
	if err != nil {
		return "", err
	}
	if !s.cluster {
		return a.Addr, rig.Start(ctx, a.Supervisor)
	}
	b, err := harness.NewNode("b", binary, filepath.Join(rig.Dir, "b"), config)
	if err != nil {
		return "", err
	}
	return startCluster(ctx, rig, a, b, s.client.api.name)
}

// startCluster starts two nodes, and returns the address of the one that does not own the API key's user.
func startCluster(ctx context.Context, rig *harness.Rig, a, b harness.Node, route string) (addr string, err error) {
	for _, n := range []harness.Node{a, b} {
		maps.Copy(n.Env, map[string]string{
			"AQUIFER_CLUSTER_ENABLED":   "true",
			"AQUIFER_CLUSTER_MEMBERS":   "a=http://" + a.Addr + ",b=http://" + b.Addr,
			"AQUIFER_CLUSTER_SELF_ID":   n.Name,
			"AQUIFER_CLUSTER_SELF_ADDR": "http://" + n.Addr,
			"AQUIFER_PEER_SECRET":       "known-to-both-nodes",
		})
		if err := rig.Start(ctx, n.Supervisor); err != nil {
			return "", err
		}
	}
	for addr, peer := range map[string]string{a.Addr: b.Name, b.Addr: a.Name} {
		// The provider rejects this path, and counts nothing.
		probe := harness.Request{
			Method: http.MethodGet, URL: "http://" + addr + "/via/" + route + "/owner", Header: http.Header{"Authorization": {"Bearer " + apiKey}},
		}
		resp, err := probe.Send(ctx, http.DefaultClient, patience)
		if err == nil && resp.Header.Get("X-Aquifer-Cluster-Owner") == peer {
			return addr, nil
		}
	}
	return "", errors.New("neither node forwards to the other")
}
