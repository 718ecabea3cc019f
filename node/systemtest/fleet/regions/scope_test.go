package regions_test

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func muchLater(s *client.Submission) { s.DelayMS = time.Hour.Milliseconds() }

// submitEverywhere submits some jobs in each region, and returns their sorted IDs.
func (w *world) submitEverywhere(edit ...func(*client.Submission)) []string {
	ids := slices.Concat(w.submitSome(w.ams[0], edit...), w.submitSome(w.iad[0], edit...), w.submitSome(w.ord[0], edit...))
	slices.Sort(ids)
	return ids
}

// collect returns the results of a filter, and the sorted names of the nodes and regions that it has skipped.
func collect[T any](t *testing.T, results iter.Seq2[T, error]) (all []T, skipped []string) {
	t.Helper()
	for result, err := range results {
		if e, ok := errors.AsType[*client.SkippedNodesError](err); ok {
			return all, slices.Sorted(maps.Keys(e.Nodes))
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, result)
	}
	return all, nil
}

func TestFilterCoversTheFleetOnlyOnRequest(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		ids, c := w.submitEverywhere(muchLater), w.ord[0].Client()
		listed, _ := collect(t, c.List(t.Context(), client.Query{Scope: client.ScopeFleet, PageSize: 5}))
		if slices.Reverse(listed); !slices.EqualFunc(listed, ids, func(j client.Job, id string) bool { return j.JobID == id }) {
			t.Errorf("listed %d jobs, want the %d in order", len(listed), len(ids))
		}
		var leftOut []string
		own, _ := collect(t, c.CancelMatching(t.Context(), client.Query{All: true, LeftOut: &leftOut}))
		if len(own) != 8 || fmt.Sprint(leftOut) != "[region ams region iad]" {
			t.Errorf("cancelled %d jobs, and left out %v", len(own), leftOut)
		}
		q := client.Query{All: true, Scope: client.ScopeFleet, PageSize: 3, LeftOut: &leftOut}
		others, skipped := collect(t, c.CancelMatching(t.Context(), q))
		if got := slices.Sorted(slices.Values(append(own, others...))); !slices.Equal(got, ids) || skipped != nil || leftOut != nil {
			t.Errorf("cancelled %d of %d jobs, skipped %v and left out %v", len(got), len(ids), skipped, leftOut)
		}
	})
}

func TestRedriveInTheFleetRunsEachJobOnceWithItsNewHeader(t *testing.T) {
	for _, ams := range []string{"running", "drained", "resumed"} {
		t.Run(ams, func(t *testing.T) {
			run(t, 2, func(t *testing.T, w *world) {
				w.target.Reply(nodetest.Status(http.StatusUnauthorized))
				ids := w.submitEverywhere()
				if w.finishAs(job.Failed, ids...); ams != "running" { // iad then has copies of the finished jobs of ams
					w.drain(false)
				}
				if ams == "resumed" {
					if err := w.ord[0].Client().ResumeRegion(t.Context(), "ams"); err != nil {
						t.Fatal(err)
					}
				}
				w.target.Reply(nodetest.Text("done"))
				q := client.Query{Target: w.target.URL("/"), ResponseStatus: "401", Scope: client.ScopeFleet, PageSize: 3}
				changes := client.HeaderChanges{Headers: map[string]string{"Authorization": "new"}}
				for _, want := range []int{len(ids), 0} {
					if got, skipped := collect(t, w.ord[0].Client().RedriveMatching(t.Context(), q, changes)); len(got) != want || skipped != nil {
						t.Errorf("redrove %d jobs and skipped %v, want %d", len(got), skipped, want)
					}
				}
				time.Sleep(time.Minute)
				again := slices.DeleteFunc(w.target.Requests(), func(r nodetest.Request) bool { return r.Header.Get("Authorization") != "new" })
				if len(again) != len(ids) {
					t.Errorf("%d jobs ran again, want %d", len(again), len(ids))
				}
			})
		})
	}
}

func TestRedeliveryInTheFleetSendsEachWebhookOnce(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		ids := w.submitEverywhere()
		w.finish(ids...)
		time.Sleep(time.Second)
		q := client.Query{Webhook: job.WebhookDelivered, Scope: client.ScopeFleet, PageSize: 3}
		if got, _ := collect(t, w.ams[1].Client().RedriveWebhooks(t.Context(), q, nil)); !slices.Equal(slices.Sorted(slices.Values(got)), ids) {
			t.Errorf("queued %d webhooks, want %d", len(got), len(ids))
		}
	})
}

func TestCancellationInTheFleetFindsJobsThatMoveBehindItsCursor(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		ids, cancelled := w.submitSome(w.ams[0], muchLater), 0
		for _, err := range w.ord[0].Client().CancelMatching(t.Context(), client.Query{All: true, Scope: client.ScopeFleet, PageSize: 2}) {
			if cancelled++; err != nil {
				t.Fatal(err)
			}
			if cancelled == 1 { // iad has just reported that it has no jobs
				w.drain(false)
			}
		}
		if cancelled != len(ids) {
			t.Errorf("cancelled %d of %d jobs", cancelled, len(ids))
		}
	})
}

func TestFilterNamesALostRegionAndTheLostMemberOfAnother(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		w.submitEverywhere(muchLater)
		w.iad[1].Kill(nodetest.ProcessDeath)
		w.ord[0].Kill(nodetest.ProcessDeath)
		c, q := w.ams[0].Client(), client.Query{All: true, Scope: client.ScopeFleet}
		listed, skippedInList := collect(t, c.List(t.Context(), q))
		cancelled, skipped := collect(t, c.CancelMatching(t.Context(), q))
		report, err := c.TargetsIn(t.Context(), client.ScopeFleet)
		for _, got := range [][]string{skippedInList, skipped, report.MissingNodes} {
			if fmt.Sprint(got) != "[iad-2 region ord]" || err != nil {
				t.Errorf("got %v, %v", got, err)
			}
		}
		if len(cancelled) != len(listed) || len(listed) <= 8 {
			t.Errorf("cancelled %d of the %d jobs that the running nodes have", len(cancelled), len(listed))
		}
	})
}

func TestRegionThatFlyNoLongerListsIsReported(t *testing.T) {
	onFly := func(c *node.Config) {
		c.Port, c.Regions.Static, c.Regions.Provider, c.Regions.PollSeconds = 80, nil, "fly-machines", 1
		c.Regions.FlyApp, c.Regions.FlyAPIToken, c.Regions.FlyAPIURL = "app", "token", "http://fly.test"
	}
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		w := &world{Fleet: f, t: t, target: f.Target("api.test"), hooks: f.Receiver("hooks.test")}
		edit := []func(*node.Config){onFly}
		ams, ord, api := w.region("ams", 1, edit)[0], w.region("ord", 1, edit)[0], f.Target("fly.test")
		list := func(nodes ...*nodetest.Node) {
			var machines []string
			for _, n := range nodes {
				machines = append(machines, fmt.Sprintf(`{"region": %q, "state": "started", "private_ip": %q}`, n.Name[:3], n.Machine.Addr()))
			}
			api.Reply(nodetest.Text("[" + strings.Join(machines, ",") + "]"))
		}
		list(ams, ord)
		ams.Start()
		ord.Start()
		w.submitSome(ams, muchLater)
		time.Sleep(20 * time.Second)
		q := client.Query{All: true, Scope: client.ScopeFleet}
		if listed, skipped := collect(t, ord.Client().List(t.Context(), q)); len(listed) != 8 || skipped != nil {
			t.Fatalf("listed %d jobs, and skipped %v", len(listed), skipped)
		}
		ams.Kill(nodetest.ProcessDeath)
		list(ord)
		time.Sleep(time.Minute)
		if _, skipped := collect(t, ord.Client().CancelMatching(t.Context(), q)); fmt.Sprint(skipped) != "[region ams]" {
			t.Errorf("the cancellation has skipped %v", skipped)
		}
		got, err := ord.Client().ReloadFleet(t.Context())
		if err != nil || got.Nodes[0].Region != "ams" || !strings.Contains(got.Nodes[0].Error, "lost") {
			t.Errorf("the reload got %+v, %v", got, err)
		}
	})
}

type withToken struct {
	next  http.RoundTripper
	token string
}

func (t withToken) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("X-Aqueduct-Token", t.token)
	return t.next.RoundTrip(r)
}

func TestUserTokenReachesOnlyItsOwnJobsInTheFleet(t *testing.T) {
	const suffix = "-has-a-token-that-is-long-enough"
	run(t, 2, func(t *testing.T, w *world) {
		as := func(user string, n *nodetest.Node) *client.Client {
			c, _ := client.New(n.URL(), withToken{w.Transport("user.test"), user + suffix})
			return c
		}
		for _, n := range []*nodetest.Node{w.ams[0], w.iad[0], w.ord[0]} {
			for _, user := range []string{"ada", "bob"} {
				s := client.Submission{IdempotentKey: n.Name, Method: "GET", URL: "http://203.0.113.1/", DelayMS: time.Hour.Milliseconds()}
				if _, err := as(user, n).Submit(t.Context(), s); err != nil {
					t.Fatal(err)
				}
			}
		}
		ada, q := as("ada", w.ord[0]), client.Query{All: true, Scope: client.ScopeFleet}
		listed, _ := collect(t, ada.List(t.Context(), q))
		cancelled, _ := collect(t, ada.CancelMatching(t.Context(), q))
		q.Status = job.Queued
		ofBob, _ := collect(t, as("bob", w.ord[0]).List(t.Context(), q))
		if len(listed) != 3 || len(cancelled) != 3 || len(ofBob) != 3 {
			t.Errorf("Ada has listed %d jobs and cancelled %d, and Bob has %d left; want 3 each", len(listed), len(cancelled), len(ofBob))
		}
		collect(t, as("bob", w.ord[0]).CancelMatching(t.Context(), q))
	}, func(c *node.Config) { c.Auth.UserTokens = []string{"ada=ada" + suffix, "bob=bob" + suffix} })
}

func TestViewsAddUpTheirScope(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		w.setPaused(w.ams[0], client.ScopeRegion, true)
		w.target.Reply(nodetest.Text("done").Late(5 * time.Second))
		w.submitEverywhere()
		for scope, want := range map[string]string{
			client.ScopeRegion: "8 jobs at 2 nodes, paused at 2, without [region iad region ord]",
			client.ScopeFleet:  "24 jobs at 5 nodes, running at 2, without []",
		} {
			report, err := w.ams[1].Client().TargetsIn(t.Context(), scope)
			stats, statsErr := w.ams[1].Client().StatsIn(t.Context(), scope)
			if err != nil || statsErr != nil || len(report.Targets) != 1 || report.MissingNodes != nil {
				t.Fatalf("%s: got %+v, %v, %v", scope, report, err, statsErr)
			}
			sum := report.Targets[0]
			got := fmt.Sprintf("%d jobs at %d nodes, %s at %d, without %v", sum.Backlog, report.Nodes, sum.State, sum.PausedNodes, report.LeftOut)
			if got != want || stats.Backlog != sum.Backlog {
				t.Errorf("%s: got %q and a backlog of %d, want %q", scope, got, stats.Backlog, want)
			}
		}
		w.setPaused(w.ams[0], client.ScopeRegion, false)
	})
}
