// Package adapter defines how another protocol is connected to a node.
//
// An adapter translates its protocol into calls of the node's API. The adapter's jobs are therefore validated, admitted,
// paced and routed within a cluster like all others. Pass adapters to a node in node.Deps.Adapters. Packages node/mcp and
// node/a2a implement the interface. See docs/guides/go.md.
//
// A program links the SDKs of those protocols only if it imports their packages. An adapter must keep to these rules:
//
//   - Return from Run within 3 s after its context ends.
//   - Check a client's callback URL with Host.CheckCallback, and call it only through Host.Outbound. A request for a
//     user token then reaches only public addresses and node.Config.EgressAllow, unless node.Config.Egress is any.
//   - Apply Host.MaxBodyBytes, and reserve Host.Memory before buffering a large request. The node does not limit the
//     request bodies of an adapter's routes.
//   - Follow a job with Client.Observe if its webhook must still be sent. Client.Watch replaces the webhook.
package adapter

import (
	"context"
	"log/slog"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Adapter connects one protocol to one node. The node calls Attach once and then Run once.
type Adapter interface {
	// Name identifies the adapter in logs and errors.
	Name() string
	// Attach gives the adapter its host and returns the HTTP routes to serve on the node's API port, if any. Attach must not
	// start goroutines or call the node. An error stops the node from starting.
	Attach(Host) ([]Route, error)
	// Run does the adapter's background work and returns when ctx ends. During a shutdown, ctx ends once the node has
	// stopped sending jobs. If Run returns earlier, the node shuts down, and Node.Run returns the error, if any. An adapter
	// without background work waits for ctx.
	Run(ctx context.Context) error
}

// Host is what a node provides to its adapters.
type Host struct {
	// Client calls the node in process, with the rights of an API token. A call whose context has a User has that user's rights.
	Client *client.Client
	// Outbound sends the adapter's own HTTP requests through the node's egress guard. Outbound follows no redirects.
	// A request whose context has a User reaches only what that user's jobs do.
	Outbound http.RoundTripper
	// CheckCallback returns an error if a client may not register url as a callback. CheckCallback applies the rules for
	// a job's webhook_url and the egress guard. Outbound checks the addresses behind a host name when it connects.
	CheckCallback func(url string) error
	// Outbox stores notifications, and delivers them as webhooks.
	Outbox Outbox
	// Logger writes to the node's log.
	Logger *slog.Logger
	// MaxBodyBytes is the size limit of a submission, or 0 if there is no limit.
	MaxBodyBytes int64
	// Memory is the node's budget for request bodies, which an adapter shares with the HTTP API. It may be nil.
	Memory Memory
	// TokenRequired reports whether the node requires an API token on routes that are not public.
	TokenRequired bool
}

// Outbox stores notifications whose bodies are not known yet. Each is a delayed job of job.NotificationUser, so it
// survives a restart, moves to another node in a handoff, and can be listed and cancelled with Host.Client.
type Outbox interface {
	// Add stores a notification under a new idempotency key, which may describe it.
	// If ctx has a User, the notification reaches only what that user's jobs do.
	Add(ctx context.Context, key, url string, headers []job.Header) error
	// Waiting returns the idempotency keys of this node's unsent notifications, by their IDs.
	Waiting(ctx context.Context) (map[string]string, error)
	// Send gives a notification its JSON body, and queues its delivery. It may do nothing while the notification is
	// being moved, so the caller must repeat it as long as Waiting returns the ID.
	Send(ctx context.Context, id string, body []byte) error
}

// Memory is a memory budget. It is safe for concurrent use.
type Memory interface {
	// Reserve takes bytes from the budget, or returns a fault of kind Overloaded.
	Reserve(bytes int64) error
	// Release returns bytes that Reserve has taken.
	Release(bytes int64)
}

// Route is an HTTP route of an adapter.
type Route struct {
	// Pattern is an http.ServeMux pattern, such as "POST /mcp". Node.Run panics if Pattern conflicts with another route.
	Pattern string
	Handler http.Handler
	// Public exempts the route from the API token.
	Public bool
	// UserTokens opens the route to user tokens, which otherwise get 403. Handler must then call Host.Client with the request's
	// context, which confines each call to the token's user. See User.
	UserTokens bool
}

// User returns the user of the user token that a request to an adapter's route has presented, or "" for any other request. ctx is
// the request's context.
func User(ctx context.Context) string { return caller.User(ctx) }
