package outage_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestDeadReceiverIsTriedEveryFifteenSeconds(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Stop()
		id := s.Submit()
		time.Sleep(5 * time.Minute)
		before := s.Get(id).Webhook.Attempts
		time.Sleep(10 * time.Minute)
		if got := s.Get(id).Webhook.Attempts - before; got < 38 || got > 41 {
			t.Errorf("%d attempts in ten minutes", got)
		}
		s.Receiver.Start()
		within(t, 15*time.Second, "the webhook", func() { wantDelivered(t, s, []string{id}) })
	})
}

func TestHeldWorkDoesNotDelayAStop(t *testing.T) {
	billing := atPath("/billing", nodetest.Status(502))
	for name, begin := range map[string]fault{"refused": refuse, "502": badGateway, "500": status(500), "one path": billing} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, s *fixture.Stage) {
				s.Node.KeepsWork = true
				end := begin(s.Target)
				var ids []string
				for range 12 {
					ids = append(ids, s.Submit(fixture.To(s.Target.URL("/billing"))))
				}
				time.Sleep(45 * time.Second)
				ids = append(ids, s.Submit())
				if took := s.Node.Stop(); took > 5*time.Second {
					t.Errorf("the stop took %v", took)
				}
				end()
				s.Node.Start()
				wantDelivered(t, s, ids)
			})
		})
	}
}

func TestStopOutlastsABriefRestartOfTheTarget(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		submit(s, 30, 1)
		time.AfterFunc(2*time.Second, func() {
			s.Target.Stop()
			time.Sleep(time.Second)
			s.Target.Start()
		})
		s.Node.Stop()
		s.WantTargetRequests(31)
	}, fixture.Takes(5, 1))
}

// accepted submits jobs of one application, and returns how many the node has accepted.
func accepted(t *testing.T, s *fixture.Stage, jobs int, edit ...func(*client.Submission)) (n int) {
	t.Helper()
	for range jobs {
		_, err := s.Node.Client().Submit(t.Context(), s.Submission(append(edit, fixture.User("app"))...))
		if err == nil {
			n++
		} else if !strings.Contains(err.Error(), "webhook") {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
	return n
}

func toReceiver(url string) func(*client.Submission) {
	return func(sub *client.Submission) { sub.WebhookURL = url }
}

func TestDeadReceiverClosesTheQueueOnlyToItsOwnJobs(t *testing.T) {
	for name, begin := range map[string]fault{"refused": refuse, "one path": atPath("/dead", nodetest.Status(503))} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, s *fixture.Stage) {
				dead, healthy := toReceiver(s.Receiver.URL("/dead")), toReceiver(s.Receiver.URL("/"))
				if name == "refused" {
					healthy = toReceiver(s.Fleet.Receiver("healthy.test").URL("/"))
				}
				begin(s.Receiver.Server)
				if n := accepted(t, s, 50, dead); n != 50 {
					t.Fatalf("a lone user has got %d jobs in", n)
				}
				s.Submit(fixture.To(s.Fleet.Target("slow.test").URL("/")), toReceiver(s.Receiver.URL("/dead")))
				time.Sleep(3 * time.Minute)
				if good, bad := accepted(t, s, 10, healthy), accepted(t, s, 10, dead); good != 10 || bad != 0 {
					t.Errorf("%d jobs for a healthy receiver are accepted, and %d for the dead one", good, bad)
				}
			}, func(c *node.Config) { c.Pacing.MaxPendingWebhooks = 20 })
		})
	}
}

func TestHeldWebhooksTakeAQuarterOfTheStore(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Stop()
		large := func(sub *client.Submission) { sub.Body = make([]byte, 100<<10) }
		if n := accepted(t, s, 300, large); n < 140 || n > 200 {
			t.Errorf("%d jobs of 100 KB are accepted", n)
		}
		if n := accepted(t, s, 10, large, toReceiver(s.Fleet.Receiver("healthy.test").URL("/"))); n != 10 {
			t.Errorf("%d jobs for a healthy receiver are accepted", n)
		}
		var small []string
		for range 3 {
			small = append(small, s.Submit(fixture.User("small")))
			time.Sleep(2 * time.Second)
		}
		s.Receiver.Start()
		wantDelivered(t, s, small)
	}, func(c *node.Config) { c.DBMaxBytes = 64 << 20 })
}

func TestAdvertisedBacklogLastsThroughAnOutageAndAPause(t *testing.T) {
	for _, cause := range []string{"outage", "pause", "nothing"} {
		play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Reply(nodetest.Status(200).With("X-Aqueduct-Max-Backlog", "1000"))
			s.Settled(s.Submit())
			switch cause {
			case "outage":
				badGateway(s.Target)
			case "pause":
				s.Override(http.MethodPost, "/targets/target.test/pause", "")
			default:
				s.Target.Reply(nodetest.Status(200))
			}
			s.Submit()
			time.Sleep(2 * time.Minute)
			refused := 0
			for i := range 50 {
				sub := s.Submission(fixture.User(fmt.Sprint(i % 2)))
				if _, err := s.Node.Client().Submit(t.Context(), sub); err != nil {
					refused++
				}
			}
			if (refused > 0) != (cause == "nothing") {
				t.Errorf("after %s, %d jobs are rejected", cause, refused)
			}
		}, fixture.Takes(1, 1), func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 10 })
	}
}

func TestLastHeldJobOfADeadPathKeepsItsBackoff(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		end, billing := atPath("/billing", nodetest.Status(502))(s.Target), fixture.To(s.Target.URL("/billing"))
		ids, began := []string{s.Submit(billing), s.Submit(billing), s.Submit(billing)}, time.Now()
		beside := outage{beside: "/mail"}
		beside.waitUntil(s, began.Add(10*time.Second))
		for _, id := range ids[:2] {
			s.Override(http.MethodPost, "/jobs/"+id+"/cancel", "")
		}
		beside.waitUntil(s, began.Add(10*time.Minute))
		if sends := mostSends(s.Target); sends > 11 {
			t.Errorf("the job was sent %d times in ten minutes", sends)
		}
		end()
		wantDelivered(t, s, ids[2:])
	})
}
