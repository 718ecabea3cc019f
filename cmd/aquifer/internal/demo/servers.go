package demo

import (
	"context"
	"fmt"
	"net/http"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/loopback"
	"github.com/aquifer-fleet/aquifer/node"
)

// server is a target or a webhook receiver of the demo.
type server struct{ *http.Server }

// serve starts a server that passes each POST request with a path of one segment to respond.
func serve(ctx context.Context, respond http.HandlerFunc) (server, error) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /{name}", respond)
	s, err := loopback.Serve(ctx, node.Deps{}, mux)
	return server{s}, err
}

// url returns the server's URL for a path of one segment.
func (s server) url(name string) string { return "http://" + s.Addr + "/" + name }

// startNode starts a node with the given YAML file, and keeps its files in dir.
func startNode(ctx context.Context, dir, yaml string) (*loopback.Node, error) {
	n, err := loopback.StartNode(ctx, loopback.NodeOptions{ID: "demo", Dir: dir, YAML: yaml, Environ: []string{"AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=2"}})
	if err != nil {
		return nil, fmt.Errorf("the node did not start: %w", err)
	}
	return n, nil
}
