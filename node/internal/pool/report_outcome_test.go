package pool

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestVerdictOfAnAttempt(t *testing.T) {
	failed := pace.Signal{Failed: true}
	for name, c := range map[string]struct {
		out  dispatch.Outcome
		sig  pace.Signal
		want verdict
	}{
		"a client's mistake":    {dispatch.Outcome{Status: 400}, pace.Signal{}, success},
		"429":                   {dispatch.Outcome{Status: 429}, failed, pressure},
		"a rate limit in a 403": {dispatch.Outcome{Status: 403}, failed, pressure},
		"no credit":             {dispatch.Outcome{Status: 429}, pace.Signal{Exhausted: true}, inconclusive},
		"500":                   {dispatch.Outcome{Status: 500}, failed, failure},
		"503":                   {dispatch.Outcome{Status: 503}, failed, outage},
		"a full queue":          {dispatch.Outcome{Status: 503}, pace.Signal{Failed: true, QueueFull: true}, pressure},
		"no connection":         {dispatch.Outcome{Class: job.TLS}, failed, outage},
		"a timeout":             {dispatch.Outcome{Class: job.Timeout, MaybeExecuted: true}, failed, failure},
		"a fault of the node":   {dispatch.Outcome{Class: job.Internal}, pace.Signal{}, inconclusive},
	} {
		if got := verdictOf(c.out, &c.sig); got != c.want {
			t.Errorf("%s: verdict %d, want %d", name, got, c.want)
		}
	}
}

func TestRefusalInAResponse(t *testing.T) {
	const badKey, noModel = `{"error":{"code":"invalid_api_key"}}`, `{"error":{"code":"model_not_found"}}`
	for name, c := range map[string]struct {
		backendKey routing.Secret
		status     int
		body       string
		want       modelapi.Refusal
	}{
		"the backend's API key": {"key", 401, badKey, modelapi.BadKey},
		"the client's API key":  {"", 401, badKey, modelapi.NoRefusal},
		"an unknown model":      {"", 404, noModel, modelapi.UnknownModel},
		"an unknown path":       {"", 404, "", modelapi.UnknownEndpoint},
		"a success":             {"key", 200, badKey, modelapi.NoRefusal},
	} {
		l := &lease{want: choiceOf(callAt(epoch()))}
		l.backend.APIKey = c.backendKey
		if got := l.refusalIn(dispatch.Outcome{Status: c.status, Body: []byte(c.body)}); got != c.want {
			t.Errorf("%s: refusal %v, want %v", name, got, c.want)
		}
	}
}

func registryOfTwo() *Registry {
	r := newTestRegistry()
	route := &routing.Route{Name: "p"}
	route.Pool, route.Backends = "p", []routing.Backend{backendNamed("a", 0), backendNamed("b", 0)}
	r.SetRoutes(routing.Table{"p": route})
	return r
}

func TestPoolIsDownOnlyWithItsLastMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := registryOfTwo()
		for _, last := range []bool{false, true} {
			to, ok := r.Pick(t.Context(), choiceOf(callAt(time.Now())))
			if !ok {
				t.Fatal("no member was picked")
			}
			got := r.Report(to, dispatch.Outcome{Status: 503, StartedAt: time.Now()}, pace.Signal{Status: 503, Failed: true, Down: true})
			if got.Down != last || got.Isolated == last {
				t.Errorf("after the outage of %s: down %t, isolated %t; want %t, %t", to.ID, got.Down, got.Isolated, last, !last)
			}
		}
	})
}

func TestReservationHoldsOneSlotUntilItIsCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := registryOfTwo()
		reserve := func() placement.Reservation {
			got, _ := r.Reserve(callAt(time.Now()), false)
			return got
		}
		first, second, third := reserve(), reserve(), reserve()
		if first == nil || second == nil || third != nil {
			t.Fatal("two slots did not give two reservations")
		}
		first.Cancel()
		first.Cancel()
		if again, extra := reserve(), reserve(); again == nil || extra != nil {
			t.Error("a repeated Cancel did not free exactly one slot")
		}
	})
}
