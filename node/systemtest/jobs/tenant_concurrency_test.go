package jobs_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func oneJobPerTenant(c *node.Config) { c.Targets.Default.MaxConcurrentPerTenant = 1 }

func TestEachTenantRunsOneJobAtATimeBesideTheOthers(t *testing.T) {
	for _, accountQueue := range []string{"on", "off"} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Reply(nodetest.Status(200).Late(time.Second))
			began, ids := time.Now(), map[string][]string{}
			for range 100 { // more than a tenant queue keeps in memory
				for _, user := range []string{"a", "b", "c"} {
					ids[user] = append(ids[user], s.Submit(fixture.User(user), fixture.NoWebhook))
				}
			}
			for user, want := range ids {
				s.Ended(want[len(want)-1])
				var got []string
				for _, r := range s.Target.Requests() {
					if id := r.Header.Get("X-Aqueduct-Job-Id"); slices.Contains(want, id) {
						got = append(got, id)
					}
				}
				if !slices.Equal(got, want) {
					t.Errorf("the jobs of %s have started in another order", user)
				}
			}
			sent := s.Target.Requests()
			if took := sent[len(sent)-1].At.Sub(began); s.Target.MostOpen() != 3 || took > 101*time.Second {
				t.Errorf("%d jobs have run at once, for %v", s.Target.MostOpen(), took)
			}
		}, fixture.Takes(100, 10), oneJobPerTenant, func(c *node.Config) { c.Pacing.AccountQueue = accountQueue })
	}
}

func TestReloadRaisesTheLimitOfATenantThatWaits(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(200).Late(time.Minute))
		var last string
		for range 5 {
			last = s.Submit()
		}
		for _, limit := range []int{1, 3, 5} {
			s.LoadYAML(path, fmt.Sprintf("defaults: {rps: 100, max_concurrent: 10, max_concurrent_per_tenant: %d}", limit%5))
			if time.Sleep(time.Second); s.Target.MostOpen() != limit {
				t.Errorf("%d jobs run, want %d", s.Target.MostOpen(), limit)
			}
		}
		s.Settled(last)
	}, fixture.Takes(100, 10), oneJobPerTenant, func(c *node.Config) { c.ConfigPath = path })
}

func TestTenantsLimitDoesNotCountQueuedProxyCalls(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(200).Late(time.Second))
		s.Override(http.MethodPost, "/targets/target.test/pause", "")
		var calls sync.WaitGroup
		for range 4 {
			call := fixture.CallOf(s.Submission())
			calls.Go(func() { s.CallWith(call) })
		}
		time.Sleep(time.Second)
		s.Override(http.MethodPost, "/targets/target.test/resume", "")
		if calls.Wait(); s.Target.MostOpen() != 4 {
			t.Errorf("%d calls have run at once", s.Target.MostOpen())
		}
		began := time.Now()
		s.Submit()
		if s.Ended(s.Submit()); time.Since(began) < 2*time.Second {
			t.Error("after the calls, two jobs have run at once")
		}
	}, fixture.Takes(100, 10), oneJobPerTenant)
}

func TestProxyCallPassesTheJobsThatWaitForTheirTenantsLimit(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(200).Late(10 * time.Second))
		began, jobs := time.Now(), []string{s.Submit(), s.Submit(), s.Submit()}
		s.CallWith(fixture.CallOf(s.Submission()))
		if took := time.Since(began); took > 11*time.Second {
			t.Errorf("the call took %v", took)
		}
		if s.Settled(jobs[2]); s.Target.MostOpen() != 2 {
			t.Errorf("%d requests have run at once, want the call and one job", s.Target.MostOpen())
		}
	}, fixture.Takes(100, 10), oneJobPerTenant)
}
