// Package mcp offers a node to agents over the Model Context Protocol (MCP).
//
// [Stdio] serves one client on a pair of streams, and [HTTP] serves any number of clients on the node's API port. Both have
// the same tools: to enqueue a job, to read it, to wait for its result and to cancel it. See docs/guides/agents.md.
//
// The adapter supports the protocol versions 2024-11-05 to 2026-07-28. Over HTTP, any node of a cluster serves any
// request. The tools are:
//
//   - aquifer_enqueue_job, aquifer_get_job and aquifer_cancel_job. A job is also the resource aquifer://jobs/{job_id}.
//   - aquifer_wait_job, which waits 50 s by default, and at most an hour. Abandoning it does not cancel the job.
//   - aquifer_append_message, which writes into a user's chat.
//   - aquifer_health, and aquifer_l8_metadata and aquifer_l8_challenge for the node's signing key.
//
// A tool returns a whole response body up to about 1 MiB, or 330 KiB over HTTP. Of a larger one, it returns the first
// 64 KiB with body_truncated, and the node still sends the job's webhook.
package mcp

import (
	"context"
	"net/http"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/internal/api/agentrpc"
)

// HTTP returns an adapter that serves MCP's streamable HTTP transport at /mcp. The adapter keeps no sessions, so a client
// may send each request to any node of a cluster.
func HTTP() adapter.Adapter { return new(httpAdapter) }

// httpAdapter has a second server for user tokens, whose tools do not require a user_id.
type httpAdapter struct{ server, userServer *server }

// requestKey is the context key of the HTTP request's own context.
type requestKey struct{}

// Name implements adapter.Adapter.
func (*httpAdapter) Name() string { return "mcp-http" }

// Attach implements adapter.Adapter.
func (a *httpAdapter) Attach(host adapter.Host) ([]adapter.Route, error) {
	a.server, a.userServer = newServer(host.Client, enqueueSchema("user_id")), newServer(host.Client, enqueueSchema())
	transport := sdk.NewStreamableHTTPHandler(a.serverFor, &sdk.StreamableHTTPOptions{
		Stateless:                  true,
		DisableLocalhostProtection: true, // the node checks the Host on every route
		MaxRequestBodyBytes:        -1,   // and the size
	})
	endpoint := agentrpc.Endpoint{Host: host, Serve: func(w http.ResponseWriter, r *http.Request, _ []byte) {
		// Before protocol version 2026-07-28, the SDK does not cancel a call when its client disconnects.
		transport.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), requestKey{}, r.Context())))
	}}
	return []adapter.Route{{Pattern: "POST /mcp", Handler: endpoint, UserTokens: true}}, nil
}

func (a *httpAdapter) serverFor(r *http.Request) *sdk.Server {
	if adapter.User(r.Context()) != "" {
		return a.userServer.sdk
	}
	return a.server.sdk
}

// Run implements adapter.Adapter.
func (a *httpAdapter) Run(ctx context.Context) error {
	<-ctx.Done()
	a.server.endWaits()
	a.userServer.endWaits()
	return nil
}
