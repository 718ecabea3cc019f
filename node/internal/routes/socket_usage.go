package routes

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/wstap"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/socketmeter"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxModelBytes limits the model that a handshake's query names.
const maxModelBytes = 128

// socketUsesTokens reports whether the node must read or estimate all tokens of a socket: it belongs to a model API, or a limit applies.
func socketUsesTokens(ctx context.Context, route *routing.Route, q *job.Request) bool {
	if route.PlainHTTP {
		return false
	}
	if route.LimitsOf(q.UserID).TokensPerDay > 0 || wstap.LimitOf(ctx) != nil {
		return true
	}
	endpoint, _, _ := strings.Cut(q.URL, "?")
	name := path.Base(endpoint)
	return slices.Contains([]string{"responses", "realtime"}, name) || strings.Contains(name, "BidiGenerate")
}

// prepareSocket turns off the compression of a socket that uses tokens. It returns a fault if the user has none left.
func (s *Service) prepareSocket(ctx context.Context, route *routing.Route, client Client, q *job.Request) error {
	if !client.WebSocket || !socketUsesTokens(ctx, route, q) {
		return nil
	}
	q.Headers = slices.DeleteFunc(q.Headers, func(h job.Header) bool { return h.Name == wstap.ExtensionsHeader })
	return s.checkSocketTokens(userlimit.KeyOf(q), 0)
}

func (s *Service) checkSocketTokens(user userlimit.Key, uncounted int64) error {
	return s.cfg.Users.Exhausted(user, &job.Call{InputTokens: float64(max(uncounted, 1))}, time.Now())
}

// meterSocket counts the tokens of a response's socket, and ends the socket when its user has none left or is revoked.
func (w *waiter) meterSocket(ctx context.Context, q *job.Request, resp *relay.Response) {
	if w.call.Crossed { // its own region does that
		return
	}
	s, user, limit := w.service, userlimit.KeyOf(q), wstap.LimitOf(ctx)
	_, rawQuery, _ := strings.Cut(q.URL, "?")
	query, _ := url.ParseQuery(rawQuery) // a malformed parameter is the target's concern
	model := query.Get("model")
	resp.Socket = socketmeter.Wrap(resp.Socket, socketmeter.Config{
		Model:    strings.ToValidUTF8(model[:min(len(model), maxModelBytes)], ""),
		Estimate: socketUsesTokens(ctx, w.route, q),
		Count: func(r calls.Request) {
			if !w.route.PlainHTTP {
				w.stats.AddTokens(r.Input, r.Output)
				s.cfg.Calls.AddTokens(user.User, user.Route, &r)
			}
		},
		Check: func(uncounted int64) error {
			if s.cfg.Revocations.EndsCall(user.User, w.arrived.UnixMilli()) {
				return fmt.Errorf("the token of user %q was revoked", user.User)
			}
			if spent, ok := errors.AsType[*fault.Error](s.checkSocketTokens(user, uncounted)); ok {
				reason, _, _ := strings.Cut(spent.Detail, "; ") // a close frame has no room for the rest
				return errors.New(reason)
			}
			if limit == nil {
				return nil
			}
			return limit(uncounted)
		},
	})
}
