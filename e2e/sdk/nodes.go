package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"

	"github.com/aquifer-fleet/aquifer/cmd/child"
	"github.com/aquifer-fleet/aquifer/cmd/port"
)

// startRoute starts a node or a cluster with a route to url, and returns the address for the client.
func (s scenario) startRoute(ctx context.Context, binary, url string) (addr string, stop func(), err error) {
	settings := ""
	if s.resumeFor > 0 {
		settings = ", resume_for: " + s.resumeFor.String()
	}
	config := fmt.Sprintf("routes:\n  %s: {url: %q%s}\n", s.client.api.name, url, settings)
	if s.cluster {
		return startCluster(ctx, binary, config, s.client.api.name)
	}
	if addr, err = port.Take(); err != nil {
		return "", nil, err
	}
	stop, err = startNode(ctx, binary, config, addr)
	return addr, stop, err
}

// startCluster starts two nodes, and returns the address of the one that does not own the API key's user.
func startCluster(ctx context.Context, binary, config, route string) (addr string, stop func(), err error) {
	a, errA := port.Take()
	b, errB := port.Take()
	if err := errors.Join(errA, errB); err != nil {
		return "", nil, err
	}
	start := func(id, addr string) (func(), error) {
		return startNode(ctx, binary, config, addr, "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_PEER_SECRET=known-to-both-nodes",
			"AQUIFER_CLUSTER_MEMBERS=a=http://"+a+",b=http://"+b, "AQUIFER_CLUSTER_SELF_ID="+id, "AQUIFER_CLUSTER_SELF_ADDR=http://"+addr)
	}
	stopA, err := start("a", a)
	if err != nil {
		return "", nil, err
	}
	stopB, err := start("b", b)
	if err != nil {
		stopA()
		return "", nil, err
	}
	stop = func() { stopA(); stopB() }
	for addr, peer := range map[string]string{a: "b", b: "a"} {
		// The provider rejects this path, and counts nothing.
		if _, header := get(ctx, "http://"+addr+"/via/"+route+"/owner"); header.Get("X-Aquifer-Cluster-Owner") == peer {
			return addr, stop, nil
		}
	}
	stop()
	return "", nil, errors.New("neither node forwards to the other")
}

// startNode starts a node with a configuration file and extra environment variables.
func startNode(ctx context.Context, binary, config, addr string, env ...string) (stop func(), err error) {
	dir, err := os.MkdirTemp("", "aquifer-e2e-")
	if err != nil {
		return nil, err
	}
	var node *child.Process
	stop = func() {
		if node != nil {
			node.Kill()
		}
		_ = os.RemoveAll(dir) // a leftover does not affect the result
	}
	err = os.WriteFile(filepath.Join(dir, "aquifer.yaml"), []byte(config), 0o600)
	if err == nil {
		node, err = child.Start(child.Program{
			Name: "aquifer", Path: binary, Dir: dir, Args: []string{"--config", "aquifer.yaml"}, Env: append(env, "AQUIFER_LISTEN="+addr),
		})
	}
	if err == nil {
		err = node.Await(ctx, patience, func(ctx context.Context) bool {
			status, _ := get(ctx, "http://"+addr+"/ready")
			return status == http.StatusOK
		})
	}
	if err != nil {
		stop()
	}
	return stop, err
}

// get sends a request with the API key. The status is 0 if there is no response.
func get(ctx context.Context, url string) (status int, header http.Header) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return 0, nil
	}
	req.Header.Set("Authorization", "Bearer "+apiKey)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, nil
	}
	defer res.Body.Close()
	return res.StatusCode, res.Header
}
