// Package adapterhost implements the node's side of the adapter interface.
package adapterhost

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/network/fence"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Attach attaches an adapter to host and returns the adapter's entries for the node's route table.
func Attach(a adapter.Adapter, host adapter.Host) ([]mux.Route, error) {
	host.Logger = host.Logger.With("adapter", a.Name())
	declared, err := a.Attach(host)
	if err != nil {
		return nil, fmt.Errorf("adapter %s: %w", a.Name(), err)
	}
	routes := make([]mux.Route, len(declared))
	for i, r := range declared {
		routes[i] = mux.Route{Pattern: r.Pattern, Access: mux.API, Waits: true, Handler: r.Handler}
		if r.UserTokens {
			routes[i].User = mux.UserInHandler
		}
		if r.Public {
			routes[i].Access = mux.Open
		}
	}
	return routes, nil
}

// CallbackCheck returns the function for adapter.Host.CheckCallback. The function's errors are faults of kind Invalid.
func CallbackCheck(rules job.Rules, guard *egress.Client) func(string) error {
	return func(callback string) error {
		if err := rules.CheckCallback("url", callback); err != nil {
			return err
		}
		u, _ := url.Parse(callback) // CheckCallback has parsed it
		if err := guard.CheckHost(u.Hostname()); err != nil {
			return fault.New(fault.Invalid, "%v", err)
		}
		return nil
	}
}

// Isolate hides the values of a request's context from api, except for the user of a user token. An adapter calls the API with the
// context of its own HTTP request, and the API would otherwise take that request's connection and peer signature for those of the call.
// Isolate also marks the call as one for which an agent waits.
func Isolate(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithCancel(caller.WithUser(context.Background(), caller.User(r.Context())))
		defer cancel()
		defer context.AfterFunc(r.Context(), cancel)()
		r.Header.Set(delivery.AwaitedHeader, "true")
		api.ServeHTTP(w, r.WithContext(ctx)) //nolint:contextcheck // ctx follows the request's cancellation
	})
}

// Outbound is adapter.Host.Outbound.
type Outbound struct {
	Transport http.RoundTripper
	// Confine returns the context for a request on behalf of a user token.
	Confine func(context.Context) context.Context
}

// RoundTrip implements http.RoundTripper.
func (o Outbound) RoundTrip(r *http.Request) (*http.Response, error) {
	if caller.User(r.Context()) != "" {
		r = r.WithContext(fence.PublicOnly(o.Confine(r.Context()), ""))
	}
	return o.Transport.RoundTrip(r)
}
