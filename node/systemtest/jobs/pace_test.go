package jobs_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// hosts sets the limits of individual targets and of webhook receivers.
func hosts(targets map[string]node.Target, receivers node.Target) func(*node.Config) {
	return func(c *node.Config) {
		c.Targets.Hosts, c.Webhooks.Default = targets, receivers
	}
}

// override lists the labels of requests in arrival order: "a0 b0 a1".
func order(list []nodetest.Request) string {
	var all []string
	for _, r := range list {
		all = append(all, r.Header.Get("X-Tenant")+r.Header.Get("X-N"))
	}
	return strings.Join(all, " ")
}

// With any number of tenants, a target gets its configured rate and concurrency, neither more nor less.
func TestPaceHoldsForManyTenants(t *testing.T) {
	t.Parallel()
	const rps, jobs = 20, 300
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(130 * time.Millisecond)) // so that at most three requests are in flight
		start := time.Now()
		for i := range jobs {
			s.Submit(fixture.Labelled(fmt.Sprint("tenant-", i%60), i))
		}
		s.Node.WaitIdle()
		calls := s.Target.Requests()
		for i := range calls {
			// One request at the start and one every 50 ms, give or take the slack.
			if j := i + rps; j < len(calls) {
				if span := calls[j].At.Sub(calls[i].At); span < time.Second-pace.Slack {
					t.Fatalf("calls %d to %d came within %v", i, j, span)
				}
			}
		}
		took := calls[jobs-1].At.Sub(start)
		if want := (jobs - 1) * time.Second / rps; took > want+want/50 {
			t.Errorf("%d calls took %v, want %v", len(calls), took, want)
		}
		if most := s.Target.MostOpen(); most != 3 {
			t.Errorf("%d were open at a time", most)
		}
	}, fixture.Takes(rps, 3))
}

// max_concurrent holds for slow requests, even if the rate would allow more.
func TestConcurrencyHoldsForManyTenants(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(3 * time.Second))
		start := time.Now()
		for i := range 40 {
			s.Submit(fixture.Labelled(fmt.Sprint("tenant-", i%8), i))
		}
		s.Node.WaitIdle()
		if most := s.Target.MostOpen(); most != 4 {
			t.Errorf("%d were open at a time", most)
		}
		calls := s.Target.Requests()
		if took := calls[39].At.Sub(start); took < 27*time.Second || took > 28*time.Second {
			t.Errorf("the last of 40 calls came after %v", took)
		}
	}, fixture.Takes(1000, 4))
}

// A tenant's jobs are sent in submission order, including those that do not fit in memory.
func TestTenantsAreServedInOrder(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		want := map[string][]string{}
		for i := range 400 {
			tenant := "ab"[i%2 : i%2+1]
			s.Submit(fixture.Labelled(tenant, i))
			want[tenant] = append(want[tenant], fmt.Sprint(tenant, i))
		}
		s.Node.WaitIdle()
		got := map[string][]string{}
		for _, r := range s.Target.Requests() {
			tenant := r.Header.Get("X-Tenant")
			got[tenant] = append(got[tenant], tenant+r.Header.Get("X-N"))
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("got  %v\nwant %v", got, want)
		}
	}, fixture.Takes(100, 1))
}

// A new tenant is served within two slots, even if another tenant has a large backlog at the target.
func TestQuietTenantIsServedAtOnce(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for i := range 100 {
			s.Submit(fixture.Labelled("busy", i))
		}
		<-time.After(time.Second)
		before := len(s.Target.Requests())
		s.Submit(fixture.Labelled("quiet", 0))
		s.Until(time.Minute, "quiet served", func() bool { return strings.Contains(order(s.Target.Requests()), "quiet0") })
		for i, r := range s.Target.Requests() {
			if r.Header.Get("X-Tenant") == "quiet" && i-before >= 2 {
				t.Errorf("served as number %d after it came", i-before+1)
			}
		}
	}, fixture.Takes(10, 1))
}

// Three busy tenants are served round-robin, regardless of their backlogs.
func TestTenantsTakeTurns(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("first").Late(time.Second))
		s.Submit(fixture.Labelled("first", 0)) // occupies the slot while the other jobs arrive
		for tenant, n := range map[string]int{"a": 40, "b": 12, "c": 12} {
			for i := range n {
				s.Submit(fixture.Labelled(tenant, i))
			}
		}
		s.Node.WaitIdle()
		counts := map[string]int{}
		for _, r := range s.Target.Requests()[1:37] {
			counts[r.Header.Get("X-Tenant")]++
		}
		if fmt.Sprint(counts) != "map[a:12 b:12 c:12]" {
			t.Errorf("of the first 36 slots they had %v", counts)
		}
	}, fixture.Takes(1000, 1))
}

// Each webhook receiver has its own queues. A slow receiver delays neither other receivers nor targets.
func TestReceiversDoNotWaitForEachOther(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(nodetest.Hang())
		other := s.Fleet.Receiver("other.test")
		for range 5 {
			s.Submit(fixture.Timeout(time.Second))
		}
		start := time.Now()
		id := s.Submit(func(sub *client.Submission) { sub.WebhookURL = other.URL("/") })
		s.Until(time.Minute, "delivered", func() bool { return len(other.Of(id)) == 1 })
		if waited := other.Of(id)[0].At.Sub(start); waited > time.Second {
			t.Errorf("delivered after %v", waited)
		}
		s.Receiver.Reply(nodetest.Status(200))
	}, fixture.Takes(10, 1))
}

// A receiver on the same host and port as a target has its own rate and concurrency slots.
func TestReceiverOnTheHostOfATarget(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.Path == "/hook" {
				return nodetest.Status(200).Late(10 * time.Second)
			}
			return nodetest.Text("done").Late(time.Second)
		})
		for range 6 {
			s.Submit(func(sub *client.Submission) { sub.WebhookURL = s.Target.URL("/hook") })
		}
		s.Node.WaitIdle()
		var calls, hooks []time.Time
		for _, r := range s.Target.Requests() {
			if r.Path == "/hook" {
				hooks = append(hooks, r.At)
			} else {
				calls = append(calls, r.At)
			}
		}
		if len(calls) != 6 || len(hooks) != 6 {
			t.Fatalf("%d calls, %d deliveries", len(calls), len(hooks))
		}
		if took := calls[5].Sub(calls[0]); took != 5*time.Second {
			t.Errorf("the calls took %v, as if they waited for deliveries", took)
		}
		if took := hooks[5].Sub(hooks[0]); took < 20*time.Second || took > 21*time.Second {
			t.Errorf("the deliveries took %v, two at a time", took)
		}
	}, hosts(map[string]node.Target{"target.test": {RPS: 10, MaxConcurrent: 1}}, node.Target{RPS: 10, MaxConcurrent: 2}))
}

// Waiting for a slot does not count as an attempt, however long it takes.
func TestWaitingForASlotCostsNoAttempt(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("slow").Late(10*time.Minute), nodetest.Text("done"))
		s.Submit(fixture.Timeout(0))
		id := s.Submit(retries(0))
		fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 1")
	})
}

// After a pause that the target requested, its concurrency limit of one still holds.
func TestConcurrencyLimitHoldsAfterAPause(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429).With("Retry-After", "1"), nodetest.Text("done").Late(time.Second))
		for range 3 {
			s.Submit()
		}
		s.Node.WaitIdle()
		if n, most := len(s.Target.Requests()), s.Target.MostOpen(); n != 4 || most != 1 {
			t.Errorf("%d requests, %d at a time", n, most)
		}
	}, fixture.Takes(100, 1))
}

// All spellings of a target's host and port share one rate and one queue. The request keeps the client's spelling.
func TestOneTargetInEverySpelling(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(time.Second))
		spellings := []string{"target.test:80", "target.test", "TARGET.test.:0080", "Target.Test:"}
		for i := range 8 {
			s.Submit(fixture.User(fmt.Sprint("user-", i)), fixture.To("http://"+spellings[i%4]+"/work"))
		}
		if n := len(s.List(client.Query{Target: "target.TEST:80"})); n != 8 {
			t.Errorf("listed %d jobs of the target, want 8", n)
		}
		s.Node.WaitIdle()
		calls := s.Target.Requests()
		if len(calls) != 8 || s.Target.MostOpen() != 1 {
			t.Fatalf("%d calls, %d at a time", len(calls), s.Target.MostOpen())
		}
		if took := calls[7].At.Sub(calls[0].At); took < 7*time.Second {
			t.Errorf("the calls took %v, as if there were more targets than one", took)
		}
		if got := calls[2].Host; got != "TARGET.test.:0080" {
			t.Errorf("sent to %q", got)
		}
	}, fixture.Takes(10, 1))
}

// Two tenants with very different request durations share a target equally: by request count by default, or by busy time if
// configured.
func TestSlowAndFastTenantsShareFairly(t *testing.T) {
	t.Parallel()
	for name, byUse := range map[string]bool{"calls": false, "time": true} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Node.KeepsWork = true
				s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
					if r.Header.Get("X-Tenant") == "slow" {
						return nodetest.Text("done").Late(10 * time.Second)
					}
					return nodetest.Text("done").Late(100 * time.Millisecond)
				})
				for i := range 200 {
					s.Submit(fixture.Labelled("slow", i))
				}
				for i := range 3000 {
					s.Submit(fixture.Labelled("quick", i))
				}
				<-time.After(2 * time.Minute)
				calls, busy := map[string]float64{}, map[string]float64{}
				for _, r := range s.Target.Requests() {
					tenant := r.Header.Get("X-Tenant")
					calls[tenant]++
					busy[tenant] += map[string]float64{"slow": 10, "quick": 0.1}[tenant]
				}
				shared := calls
				if byUse {
					shared = busy
				}
				if part := shared["quick"] / (shared["quick"] + shared["slow"]); part < 0.45 || part > 0.55 {
					t.Errorf("the quick tenant had %.2f of the %s: %v calls, busy for %v s", part, name, calls, busy)
				}
			}, fixture.Takes(1000, 4), func(c *node.Config) { c.Targets.Default.ShareByUse = byUse })
		})
	}
}

// Jobs that a full disk has delayed are sent at the target's rate afterwards, not in a burst.
func TestNoBurstAfterAFullDisk(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done"))
		for range 300 {
			s.Submit()
		}
		time.Sleep(time.Second)
		s.Node.Disk.Resize(1)
		time.Sleep(30 * time.Second)
		s.Node.Disk.Resize(nodetest.DiskSize)
		time.Sleep(5 * time.Minute)
		all := s.Target.Requests()
		if len(all) != 300 {
			t.Errorf("%d of 300 calls", len(all))
		}
		for i := 2; i < len(all); i++ {
			if d := all[i].At.Sub(all[i-2].At); d < 300*time.Millisecond {
				t.Fatalf("calls %d to %d came in %v, at 5 a second", i-2, i, d)
			}
		}
	}, fixture.Takes(5, 100))
}
