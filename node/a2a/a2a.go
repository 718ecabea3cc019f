// Package a2a offers a node to other agents over the Agent2Agent (A2A) protocol, version 1.0.
//
// A task is a view of a job, and the adapter stores no tasks of its own. A task therefore survives a restart, and every node
// of a cluster can read, follow and cancel the task. See docs/guides/agents.md.
//
// ListTasks reads all of the tenant's jobs for each call, and shows each task under its job's ID alone.
//
// # Messages and tasks
//
// The first data part of a message is a job. Its user_id defaults to the tenant, and must not differ from it. Its
// idempotent_key defaults to the messageId. If the node rejects the job, the response is a failed task that is not
// stored. A request reaches only the tasks of its tenant, and a task expires with its job.
//
// The response has the whole body up to about 1 MiB, and the node then sends no webhook. The status message of a failed
// task has the target's response. If the target is down, SendMessage returns a task that is still working, with the
// cause as its message.
//
// # Push notifications
//
// A notification posts {"task": ...} when the task ends, with its configuration's token in the header
// A2A-Notification-Token. The response body in it is cut to 64 KiB. It is paced and retried like a webhook, but not
// signed, and the job's own webhook is sent too.
//
// A configuration survives a restart and a handoff. Until the task ends, a list of all users' jobs shows it as a
// delayed job for unsent.invalid. In a cluster, enable the adapter on every node, because a node sends only the
// notifications that it stores.
//
// # Limits
//
//   - A task has no history, accepts no further messages, and cannot use the idempotency scope shared.
//   - There is no gRPC or HTTP+JSON binding.
//   - ListTasks covers one node, and filters only by status.
//   - The A2A SDK for Go 2.3.1 cannot parse the card of a node with tokens. Create its client with
//     a2aclient.NewFromEndpoints.
package a2a

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"time"

	"github.com/a2aproject/a2a-go/v2/a2asrv"
	sdklog "github.com/a2aproject/a2a-go/v2/log"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/internal/api/agentrpc"
)

// keepAliveInterval keeps proxies from closing the stream of a task that waits in a long queue.
const keepAliveInterval = 15 * time.Second

// Config configures the adapter. The zero value is valid.
type Config struct {
	// PublicURL is the URL of the JSON-RPC endpoint in the agent card. If PublicURL is empty, the card names the host from
	// which the client has fetched the card.
	PublicURL string
}

// New returns an adapter that serves A2A's JSON-RPC binding at / and the agent card at /.well-known/agent-card.json.
func New(c Config) adapter.Adapter { return &agent{config: c} }

// agent implements adapter.Adapter and a2asrv.RequestHandler. Its fields do not change after Attach.
type agent struct {
	config Config
	host   adapter.Host
	*notifier
	// stopping ends when the node shuts down.
	stopping context.Context
	stop     context.CancelFunc
}

// bodyKey is the context key of the JSON-RPC request's body.
type bodyKey struct{}

// Name implements adapter.Adapter.
func (*agent) Name() string { return "a2a" }

// Attach implements adapter.Adapter.
func (a *agent) Attach(host adapter.Host) ([]adapter.Route, error) {
	if _, err := url.Parse(a.config.PublicURL); err != nil {
		return nil, fmt.Errorf("the public URL must be valid, got %q", display.URL(a.config.PublicURL))
	}
	a.host = host
	a.stopping, a.stop = context.WithCancel(context.Background())
	a.notifier = &notifier{host: host, added: make(chan struct{}, 1)}
	transport := a2asrv.NewJSONRPCHandler(a, a2asrv.WithTransportKeepAlive(keepAliveInterval))
	discard := slog.New(slog.DiscardHandler) // the SDK's transport logs an error for every client that disconnects
	endpoint := agentrpc.Endpoint{Host: host, Serve: func(w http.ResponseWriter, r *http.Request, body []byte) {
		ctx := context.WithValue(sdklog.AttachLogger(r.Context(), discard), bodyKey{}, body)
		serveCall(transport, w, r.WithContext(ctx), body)
	}}
	return []adapter.Route{
		{Pattern: "POST /{$}", Handler: endpoint, UserTokens: true},
		{Pattern: "GET " + a2asrv.WellKnownAgentCardPath, Handler: http.HandlerFunc(a.serveCard), Public: true},
	}, nil
}

// Run implements adapter.Adapter.
func (a *agent) Run(ctx context.Context) error {
	a.run(ctx)
	a.stop()
	return nil
}
