package regions_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// wantNotices checks the fleet's report at ord, which must have no fault.
func (w *world) wantNotices(patterns ...string) {
	w.t.Helper()
	health, err := w.ord[0].Client().FleetHealth(w.t.Context())
	got, want := strings.Join(health.Notices, "\n"), strings.Join(patterns, "\n")
	if err != nil || len(health.Faults) > 0 || !regexp.MustCompile("^"+want+"$").MatchString(got) {
		w.t.Errorf("got %q, %v and\n%s\nwant\n%s", health.Faults, err, got, want)
	}
}

func TestFleetReportsThePausesAndLimitsOfAnotherRegion(t *testing.T) {
	run(t, 2, func(_ *testing.T, w *world) {
		w.setPaused(w.ams[0], client.ScopeRegion, true)
		time.Sleep(time.Minute)
		w.limit(w.ams[1], client.ScopeRegion, 5)
		w.wantNotices(
			"api.test was limited 0s ago at ams-1 and ams-2, to rps 5. .*`aquifer targets limit --clear api.test --fleet`.",
			"api.test was paused 1m\\ds ago at ams-1 and ams-2. .*`aquifer targets resume api.test --fleet`.")
		w.setPaused(w.ord[0], client.ScopeFleet, false)
		w.limit(w.ord[0], client.ScopeFleet, 0)
		w.wantNotices()
	})
}

func TestFleetReportsRejectedWebhooksUntilAllAreRedelivered(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		w.hooks.Reply(nodetest.Status(401))
		ids := w.submitSome(w.ams[0])
		time.Sleep(time.Minute)
		w.ams[0].Kill(nodetest.ProcessDeath)
		w.ams[0].Start()
		w.hooks.Reply(nodetest.Status(200))
		time.Sleep(time.Minute)
		for range ids {
			w.wantNotices("Webhooks to hooks.test were rejected at ams-1, the latest [12]m.* ago. " +
				".*`aquifer job redrive --webhook-only --webhook rejected --receiver hooks.test --fleet`.")
			for newest, err := range w.ams[0].Client().List(t.Context(), client.Query{Webhook: job.WebhookRejected, Receiver: "http://hooks.test/"}) {
				if err != nil || w.ams[0].Client().RedriveWebhook(t.Context(), newest.JobID) != nil {
					t.Fatalf("cannot redeliver %+v: %v", newest, err)
				}
				break
			}
		}
		w.wantNotices()
	})
}

func TestNoticesKeepTheScopeOfTheFleetWhileOtherRegionsAreAway(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		w.setPaused(w.ord[0], client.ScopeFleet, true)
		w.limit(w.ord[0], client.ScopeFleet, 5)
		w.ams[0].Kill(nodetest.ProcessDeath)
		w.iad[0].Kill(nodetest.ProcessDeath)
		health, err := w.ord[0].Client().FleetHealth(t.Context())
		if got := strings.Join(health.Notices, "\n"); err != nil || strings.Count(got, "api.test --fleet`") != 2 {
			t.Errorf("got %s, %v", got, err)
		}
	})
}

func withRoutesToOneServerEach(c *node.Config) {
	backends := []node.Backend{{URL: "http://gpu.test"}}
	c.Routes = map[string]node.Route{"one": {URL: "http://api.test"}, "many": {Backends: backends}}
}

func TestNoticeEndsTheFleetsPauseOfARouteOrABackendEverywhere(t *testing.T) {
	for name, route := range map[string]string{"api.test": "one", "pool@many": "many", "http://gpu.test": ""} {
		run(t, 2, func(t *testing.T, w *world) {
			w.Target("gpu.test")
			time.Sleep(time.Minute) // the nodes find it healthy
			at := w.ord[0].Client()
			for _, scope := range []string{client.ScopeRegion, client.ScopeFleet} {
				if _, err := at.SetPausedIn(t.Context(), scope, name, route, true); err != nil {
					t.Fatal(err)
				}
				health, err := at.FleetHealthIn(t.Context(), client.ScopeRegion)
				if err != nil || len(health.NoticeDetails) != 1 {
					t.Fatalf("%s: got %q, %v", name, health.Notices, err)
				}
				notice := health.NoticeDetails[0]
				if strings.HasSuffix(notice.Command, " --fleet") != (scope == client.ScopeFleet) {
					t.Errorf("%s in the %s: got %s", name, scope, notice.Text)
				}
				if _, err := at.SetPausedIn(t.Context(), notice.Scope, notice.Subject, notice.Route, false); err != nil {
					t.Fatal(err)
				}
				time.Sleep(2 * time.Second)
				w.wantNotices()
			}
		}, withRoutesToOneServerEach)
	}
}

func TestRouteIsAFaultWhileItIsDownAndNotPaused(t *testing.T) {
	for _, route := range []node.Route{{URL: "http://gpu.test"}, {Backends: []node.Backend{{URL: "http://gpu.test"}}}} {
		run(t, 1, func(t *testing.T, w *world) {
			at := w.ord[0].Client()
			call := func() {
				r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, w.ord[0].URL()+"/via/app/", http.NoBody)
				if resp, err := w.Transport("caller.test").RoundTrip(r); err == nil {
					resp.Body.Close()
				}
			}
			wantFault := func(want bool) {
				t.Helper()
				health, err := w.ams[0].Client().FleetHealth(t.Context())
				if got := fmt.Sprint(health.Faults); err != nil || strings.Contains(got, "Route app is down at ord-1") != want {
					t.Errorf("%+v: got %s, %v", route, got, err)
				}
			}
			for range 3 {
				call()
			}
			wantFault(true)
			for _, paused := range []bool{true, false} {
				if _, err := at.SetPaused(t.Context(), "app", "", paused); err != nil {
					t.Fatal(err)
				}
				wantFault(!paused)
			}
			w.Target("gpu.test")
			time.Sleep(2 * time.Minute) // without calls
			wantFault(false)
		}, func(c *node.Config) {
			if c.Regions.Self == "ord" {
				c.Routes = map[string]node.Route{"app": route}
			}
		})
	}
}
