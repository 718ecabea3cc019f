package jobs_test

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

func TestMetricsCountJobsByTargetAndTenant(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429), nodetest.Status(500), nodetest.Status(200))
		s.Settled(s.Submit(fixture.User("a")))
		for _, name := range []string{"a", "a", "b"} {
			s.Settled(s.Submit(fixture.User(name)))
		}
		s.WantSeries(`fairness_jain{TARGET} 0.8`, `webhooks_total{outcome="delivered"} 4`)

		s.Receiver.Reply(nodetest.Status(400))
		s.Target.Reply(nodetest.Status(500).Late(time.Minute / 4))
		failing := s.Submit(fixture.User("b"), retries(0))
		s.Until(time.Minute, "the attempt is in flight", func() bool { return s.Target.Open() == 1 })
		expiring := s.Submit(fixture.User("b"), func(sub *client.Submission) { sub.ExecuteBefore = time.Now().Add(5 * time.Second).UnixMilli() })
		s.WantSeries(`backlog_jobs{TARGET} 2`, `active_queues{TARGET} 1`)
		s.Settled(failing)
		s.Settled(expiring)
		s.WantSeries(
			`jobs_total{outcome="completed",TARGET} 4`, `jobs_total{outcome="failed",TARGET} 1`, `jobs_total{outcome="expired",TARGET} 1`,
			`dispatch_attempts_total{status_class="2xx",TARGET} 4`, `dispatch_attempts_total{status_class="429",TARGET} 1`,
			`dispatch_attempts_total{status_class="5xx",TARGET} 2`,
			`job_duration_seconds_bucket{outcome="failed",TARGET,le="10"} 0`, `job_duration_seconds_bucket{outcome="failed",TARGET,le="30"} 1`,
			`tenant_jobs_total{tenant="a"} 3`, `tenant_job_duration_seconds_count{tenant="b"} 3`,
			`webhooks_total{outcome="failed"} 2`, `backlog_jobs{TARGET} 0`, `node_info{node_id="first"} 1`,
		)
	}, fixture.Takes(100, 1), func(c *node.Config) { c.Pacing.TenantLabels, c.NodeID = true, "first" })
}

func TestBothRejectionCountersAgree(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(200).Late(time.Second))
		var rejected float64
		for range 10 {
			if _, err := s.Node.Client().Submit(t.Context(), s.Submission()); err != nil {
				rejected++
			}
		}
		for _, name := range []string{"aquifer_admission_rejected_total", "aquifer_admission_refusals_total"} {
			if got := s.Node.Gauge(name); got != rejected || got == 0 {
				t.Errorf("%s is %v after %v rejections", name, got, rejected)
			}
		}
		s.Node.WaitIdle()
	}, func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 2 })
}

// Stop fails the test if the node leaves a gauge above zero.
func TestHandoffEmptiesTheSendersBacklogGauges(t *testing.T) {
	for name, submit := range map[string]func(r *fixture.Cluster, tenant string){
		"delayed job": func(r *fixture.Cluster, tenant string) {
			r.Submit(fixture.User(tenant), fixture.DelayedBy(time.Minute))
		},
		"scheduled retry": func(r *fixture.Cluster, tenant string) {
			r.Target.Reply(nodetest.Status(503).With("Retry-After", "30"), nodetest.Status(200))
			r.Submit(fixture.User(tenant))
		},
		"scheduled webhook retry": func(r *fixture.Cluster, tenant string) {
			r.Receiver.Reply(nodetest.Status(503).With("Retry-After", "30"), nodetest.Status(200))
			r.Submit(fixture.User(tenant))
		},
		"queued jobs in memory and on disk": func(r *fixture.Cluster, tenant string) {
			r.Target.Reply(nodetest.Status(200).Late(5*time.Second), nodetest.Status(200))
			for range 100 {
				r.Submit(fixture.User(tenant))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
				leaving := r.Nodes[0]
				r.Node = leaving
				submit(r, tenant)
				<-time.After(2 * time.Second)
				leaving.Stop()
				if log := fmt.Sprint(leaving.Log()); !strings.Contains(log, "left_on_disk=0") || strings.Contains(log, "handed=0") {
					t.Errorf("the node did not hand off all of its work: %s", log)
				}
				r.Nodes[1].WaitIdle()
				<-time.After(2 * time.Minute) // the delayed job is not part of the backlog
			}, fixture.Takes(100, 1))
		})
	}
}
