package outage_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestBacklogFindsTheEndOfEachKindOfOutage(t *testing.T) {
	for name, begin := range map[string]fault{
		"refused": refuse, "502": badGateway, "503": replyWith(nodetest.Status(503)), "reset": replyWith(nodetest.Reset()),
		"504": replyWith(nodetest.Status(504).Late(time.Minute)),
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, s *fixture.Stage) {
				end := begin(s.Target)
				ids := submit(s, 100, 20)
				time.Sleep(50 * time.Minute)
				end()
				back := time.Now()
				within(t, 40*time.Second, "the backlog", func() {
					s.Until(15*time.Second, "a trial", func() bool { return len(requestsSince(s.Target, back)) > 0 })
					s.Until(time.Hour, "most results", func() bool { return len(s.Receiver.Requests()) > 90 })
				})
				wantDelivered(t, s, ids)
				if most := mostSends(s.Target); most > 5 {
					t.Errorf("a job has reached the target %d times", most)
				}
			})
		})
	}
}

// The full size is above the jobs that an outage keeps in memory.
func TestLargeBacklogOutlastsItsTargetAndItsReceiver(t *testing.T) {
	unlimited := func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 0 }
	for _, nodes := range []int{1, 3} {
		eachCommonFault(t, func(t *testing.T, begin fault) {
			fixture.RunCluster(t, "static", nodes, func(t *testing.T, r *fixture.Cluster) {
				wantDelivered(t, r.Stage, submit(r.Stage, 20, 20))
				ends := []func(){begin(r.Target), begin(r.Receiver.Server)}
				ids := submit(r.Stage, fixture.UnlessShort(12_000, 100), 20)
				for _, end := range ends {
					time.Sleep(time.Duration(fixture.UnlessShort(20, 2)) * time.Minute)
					end()
				}
				within(t, 3*time.Minute, "the deliveries", func() { wantDelivered(t, r.Stage, ids) })
				if jobs, webhooks := mostSends(r.Target), mostSends(r.Receiver.Server); jobs > 5 || webhooks > 11 {
					t.Errorf("a job was sent %d times, and a webhook %d times", jobs, webhooks)
				}
			}, unlimited)
		})
	}
}

func TestTrialsGoOneAtATimeAndRotateAmongUsers(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(502).Late(3 * time.Second))
		for i := range 200 {
			s.Submit(fixture.Labelled(fmt.Sprint(i/20), i))
		}
		time.Sleep(10 * time.Minute)
		trials, users := requestsSince(s.Target, time.Now().Add(-5*time.Minute)), make(map[string]bool)
		for i, r := range trials[:10] {
			users[r.Header.Get("X-Tenant")] = true
			if attempt := r.Header.Get("X-Aqueduct-Attempt"); attempt == "1" || trials[i+1].At.Before(r.AnsweredAt) {
				t.Errorf("trial %d is attempt %s, and the next began after %v", i, attempt, trials[i+1].At.Sub(r.At))
			}
		}
		if len(users) != 10 {
			t.Errorf("ten trials in a row went to %d of ten users", len(users))
		}
		s.Target.Reply(nodetest.Status(200))
	})
}

func TestSuccessReleasesAllWaitingWork(t *testing.T) {
	for name, edit := range map[string]func(*client.Submission){"one path": retries(-1), "own paths": ownPath} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, s *fixture.Stage) {
				end := badGateway(s.Target)
				ids := []string{s.Submit(edit), s.Submit(edit), s.Submit(edit)}
				time.Sleep(9*time.Minute + 40*time.Second)
				end()
				within(t, 5*time.Second, "the jobs", func() { wantDelivered(t, s, append(ids, s.Submit())) })
			})
		})
	}
}

func TestBacklogOutlastsATargetThatFailsAgain(t *testing.T) {
	for _, begin := range []fault{badGateway, status(500)} {
		play(t, func(t *testing.T, s *fixture.Stage) {
			end := begin(s.Target)
			ids := submit(s, 200, 20)
			time.Sleep(2 * time.Minute)
			end()
			s.Until(time.Minute, "some results", func() bool { return len(s.Receiver.Requests()) > 20 })
			end = begin(s.Target)
			time.Sleep(20 * time.Minute)
			end()
			wantDelivered(t, s, ids)
		})
	}
}

func TestQueuedJobOfProxyIsHeldWhileItsCallerListens(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		time.AfterFunc(2*time.Minute, refuse(s.Target))
		if reply := s.CallWith(fixture.CallOf(s.Submission())); !strings.Contains(reply.Body, "event: completed") {
			t.Errorf("the caller has got %s", reply.Body)
		}
	})
}

func TestLastAttemptsOutlastARestart(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		end := status(500)(s.Target)
		ids := submit(s, 10, 10)
		time.Sleep(3 * time.Minute)
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
		time.Sleep(2 * time.Minute)
		end()
		wantDelivered(t, s, ids)
	})
}

func TestHoldOutlastsARestart(t *testing.T) {
	eachCommonFault(t, func(t *testing.T, begin fault) {
		play(t, func(t *testing.T, s *fixture.Stage) {
			for _, server := range []*nodetest.Server{s.Receiver.Server, s.Target} {
				end := begin(server)
				ids := submit(s, 10, 5)
				time.Sleep(5 * time.Minute)
				s.Node.Kill(nodetest.ProcessDeath)
				s.Node.Start()
				time.Sleep(20 * time.Minute)
				end()
				wantDelivered(t, s, ids)
				s.Settled(s.Submit())
			}
		})
	})
}

func TestHoldOutlastsARollingRestart(t *testing.T) {
	eachCommonFault(t, func(t *testing.T, begin fault) {
		fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
			wantDelivered(t, r.Stage, submit(r.Stage, 10, 10))
			end := begin(r.Target)
			ids := submit(r.Stage, 40, 10)
			for _, n := range r.Nodes {
				time.Sleep(2 * time.Minute)
				n.Stop()
				n.Start()
			}
			time.Sleep(5 * time.Minute)
			end()
			wantDelivered(t, r.Stage, ids)
		})
	})
}

func TestWebhooksStayHeldThroughARollingRestart(t *testing.T) {
	eachCommonFault(t, func(t *testing.T, begin fault) {
		fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
			wantDelivered(t, r.Stage, submit(r.Stage, 10, 10))
			end := begin(r.Receiver.Server)
			ids := submit(r.Stage, 20, 10)
			for _, n := range r.Nodes {
				time.Sleep(30 * time.Second)
				n.Stop()
				n.Start()
			}
			time.Sleep(20 * time.Minute)
			end()
			wantDelivered(t, r.Stage, ids)
		})
	})
}

func TestMovedWebhooksKeepTheStartOfTheirOutage(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		wantDelivered(t, r.Stage, submit(r.Stage, 10, 10))
		end := refuse(r.Receiver.Server)
		began, ids := time.Now(), submit(r.Stage, 20, 10)
		for _, n := range r.Nodes {
			time.Sleep(time.Minute)
			n.Stop()
			n.Start()
		}
		time.Sleep(10 * time.Second)
		since := time.Unix(int64(r.Nodes[0].Gauge("aquifer_target_down_since_timestamp_seconds")), 0)
		if since.Sub(began).Abs() > 30*time.Second {
			t.Errorf("the outage began at %v, and counts from %v", began, since)
		}
		end()
		wantDelivered(t, r.Stage, ids)
	})
}

func TestHoldOutlastsAFullDisk(t *testing.T) {
	eachCommonFault(t, func(t *testing.T, begin fault) {
		play(t, func(t *testing.T, s *fixture.Stage) {
			for _, server := range []*nodetest.Server{s.Target, s.Receiver.Server} {
				end := begin(server)
				ids := submit(s, 30, 5)
				time.Sleep(time.Minute)
				s.Node.Disk.Resize(s.Node.Disk.Used())
				time.Sleep(5 * time.Minute)
				s.Node.Disk.Resize(1 << 30)
				time.Sleep(time.Minute)
				end()
				wantDelivered(t, s, ids)
			}
			if most := mostSends(s.Target); most > 5 {
				t.Errorf("a job has reached the target %d times", most)
			}
		})
	})
}

func TestFileDecidesWhichNewHostsAreAwaited(t *testing.T) {
	const named = "upstreams: {target.test: {rps: 5}, receiver.test: {rps: 5}}\n"
	for file, want := range map[string]string{
		"defaults: {rps: 5}":                       "failed failed",
		"upstreams: {'*.test': {rps: 5}}":          "failed failed",
		named:                                      "completed delivered",
		named + "defaults: {hold_while_down: 0}":   "failed failed",
		named + "defaults: {hold_while_down: 10s}": "failed delivered",
		named + "webhooks: {hold_while_down: 0}":   "completed failed",
		named + "webhooks: {hold_while_down: 1m}":  "completed failed",
	} {
		fixture.PlayFile(t, file, func(t *testing.T, s *fixture.Stage) {
			s.Target.Stop()
			s.Receiver.Stop()
			id := s.Submit()
			time.Sleep(time.Minute)
			s.Target.Start()
			time.Sleep(20 * time.Minute)
			s.Receiver.Start()
			if j := s.Settled(id); fmt.Sprint(j.Status, " ", j.Webhook.State) != want {
				t.Errorf("%s: the job has %s and its webhook %s, want %s", file, j.Status, j.Webhook.State, want)
			}
		})
	}
}

func TestOtherWorkPassesHeldJobs(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Stop()
		var held []string
		for range 200 {
			held = append(held, s.Submit())
		}
		submit(s, 20, 20)
		time.Sleep(2 * time.Minute)
		within(t, 15*time.Second, "a job with max_retries", func() {
			fixture.WantStory(t, s.Settled(s.Submit(retries(1))), "failed 0: connect_refused connect_refused; delivered after 1")
		})
		within(t, 30*time.Second, "a call", func() { s.StartVia().Want(t, 502, "connect_refused") })
		within(t, 15*time.Second, "a job with a deadline", func() {
			s.Ended(s.Submit(func(sub *client.Submission) { sub.ExecuteBefore = time.Now().Add(10 * time.Second).UnixMilli() }))
		})
		if j, err := s.Node.Client().Cancel(t.Context(), held[199]); err != nil || j.Reason != "cancelled" {
			t.Errorf("a cancellation gave %q, %v", j.Reason, err)
		}
		s.Target.Start()
		wantDelivered(t, s, held[:199])
	}, fixture.Route(0))
}

func TestSlowTargetGetsItsConcurrencyBackBeforeItsFirstResponse(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		badGateway(s.Target)
		submit(s, 60, 20)
		time.Sleep(time.Minute)
		s.Target.Reply(nodetest.Status(200).Late(90 * time.Second))
		s.Until(5*time.Second, "ten requests", func() bool { return s.Target.Open() == 10 })
	})
}

func TestOutageOfOnePathIsReported(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		atPath("/billing", nodetest.Status(502))(s.Target)
		var id string
		for range 5 {
			id = s.Submit(fixture.To(s.Target.URL("/billing")))
		}
		outage{beside: "/mail"}.waitUntil(s, time.Now().Add(time.Minute))
		if w := s.Get(id).Waiting; w.For != "target_down" || w.LastError != "upstream returned 502" {
			t.Errorf("the job waits for %+v", w)
		}
		health, err := s.Node.Client().FleetHealth(t.Context())
		if got := strings.Join(health.Outages, "\n"); err != nil || !strings.HasPrefix(got, "A path of http://target.test has been down") {
			t.Errorf("the outages are %q, and the error %v", got, err)
		}
		if logged := fixture.Logged(s.Node, "target is down"); logged != 1 {
			t.Errorf("the log has the outage %d times", logged)
		}
	})
}

func TestOutageIsReported(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Stop()
		time.Sleep(time.Second)
		since, ids := time.Now(), submit(s, 200, 5)
		time.Sleep(time.Minute)
		j := s.Get(ids[199])
		if w := j.Waiting; w.For != "target_down" || j.Progress.WaitReason != w.For || w.Position < 25 || !strings.Contains(w.LastError, "connection refused") ||
			w.DownSince/1000 != since.Unix() || w.HeldUntil-w.DownSince != time.Hour.Milliseconds() {
			t.Errorf("the job waits for %s: %+v", j.Progress.WaitReason, w)
		}
		health, err := s.Node.Client().FleetHealth(t.Context())
		want := fmt.Sprintf("http://target.test has been down since %s UTC. Its jobs (200) wait at one, and begin to fail at %s UTC. Last error: %s",
			since.UTC().Format(time.TimeOnly), since.Add(time.Hour).UTC().Format(time.TimeOnly), j.Waiting.LastError)
		if got := strings.Join(health.Outages, "\n"); err != nil || got != want || len(health.Faults) > 0 {
			t.Errorf("the outages are %q, the faults %q, and the error %v", got, health.Faults, err)
		}
		const gauge = "aquifer_target_held_until_timestamp_seconds"
		if until := s.Node.Gauge(gauge); int64(until) != since.Add(time.Hour).Unix() {
			t.Errorf("%s is %v", gauge, until)
		}
		s.Target.Start()
		wantDelivered(t, s, ids)
		if until, logged := s.Node.Gauge(gauge), fixture.Logged(s.Node, j.Waiting.LastError); until != 0 || logged != 1 {
			t.Errorf("afterwards %s is %v, and the log has the outage %d times", gauge, until, logged)
		}
	})
}
