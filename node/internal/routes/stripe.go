package routes

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

const stripeHost = "api.stripe.com"

// stripeRetries reports whether a route leads to Stripe, and its SDKs retry after the given outcome. They repeat their idempotency key
// to learn what became of a payment, which only Stripe knows.
func stripeRetries(route *routing.Route, resp *relay.Response, err error) bool {
	if !slices.ContainsFunc(route.BaseURLs(), isStripe) {
		return false
	}
	if resp == nil {
		_, noResponse := errors.AsType[*TargetError](err)
		return noResponse
	}
	if stated, err := strconv.ParseBool(resp.Header.Get("Stripe-Should-Retry")); err == nil {
		return stated
	}
	return resp.Status == http.StatusConflict || resp.Status >= http.StatusInternalServerError
}

func isStripe(baseURL string) bool {
	u, err := url.Parse(baseURL)
	return err == nil && strings.EqualFold(u.Hostname(), stripeHost)
}

// sendAgain drops the stored outcome that w has found, and sends its request as a new call. The target still gets the Idempotency-Key.
func (s *Service) sendAgain(ctx context.Context, w *waiter, sub intake.Submission) (Result, error) {
	w.relay.Leave()
	sub.Request = new(*sub.Request)
	routing.Attach(sub.Request)
	return s.Do(ctx, w.route, w.client, sub)
}
