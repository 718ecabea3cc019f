package demo

import (
	"context"
	"fmt"
	"net/http"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/loopback"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// server is a target or a webhook receiver of the demo.
type server struct{ *http.Server }

// startServer starts a server that calls called for each request. The request's path is the tenant's name.
func startServer(ctx context.Context, called func(tenant string)) (server, error) {
	return serve(ctx, func(_ http.ResponseWriter, r *http.Request) { called(r.PathValue("tenant")) })
}

// serve starts a server that passes each POST request with a path of one segment to respond.
func serve(ctx context.Context, respond http.HandlerFunc) (server, error) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /{tenant}", respond)
	s, err := loopback.Serve(ctx, node.Deps{}, mux)
	return server{s}, err
}

// url returns the server's URL for a tenant.
func (s server) url(tenant string) string { return "http://" + s.Addr + "/" + tenant }

// startNode starts a node with the given YAML file, and keeps its files in dir.
func startNode(ctx context.Context, dir, yaml string) (*loopback.Node, error) {
	n, err := loopback.StartNode(ctx, loopback.NodeOptions{ID: "demo", Dir: dir, YAML: yaml, Environ: []string{"AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=2"}})
	if err != nil {
		return nil, fmt.Errorf("the node did not start: %w", err)
	}
	return n, nil
}

// burst submits the demo's jobs to a node.
type burst struct {
	progress         *progress
	target, receiver server
}

// send submits all jobs. Tenants run concurrently, and each submits its jobs back to back.
func (b burst) send(ctx context.Context, nodeURL string) error {
	transport := &http.Transport{MaxIdleConnsPerHost: len(b.progress.snapshot().tenants)}
	defer transport.CloseIdleConnections()
	node, err := client.New(nodeURL, transport)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, t := range b.progress.snapshot().tenants {
		g.Go(func() error { return b.sendFor(ctx, node, t) })
	}
	return g.Wait()
}

// sendFor sends the jobs of one tenant.
func (b burst) sendFor(ctx context.Context, node *client.Client, t tenantCounts) error {
	for i := range t.burst {
		_, err := node.Submit(ctx, client.Submission{
			UserID: t.name, IdempotentKey: fmt.Sprintf("job-%d", i+1), Method: http.MethodPost,
			URL: b.target.url(t.name), WebhookURL: b.receiver.url(t.name),
		})
		if err != nil {
			return err
		}
		b.progress.accepted(t.name)
	}
	return nil
}
