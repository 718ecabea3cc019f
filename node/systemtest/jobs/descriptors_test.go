package jobs_test

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func singleAttempts(sub *client.Submission) { sub.MaxRetries, sub.WebhookMaxRetries = new(0), new(0) }

func slowHost(i int) string { return fmt.Sprintf("slow-%d.test", i) }

// fillDescriptors restarts the node with 256 descriptors, of which attempts get 160. It then sends a job or a webhook to each of 200
// hosts that respond after 25 s.
func fillDescriptors(s *fixture.Stage, webhooks bool) (slow *nodetest.Server, ids []string) {
	s.Node.Stop()
	s.Node.Descriptors = 256
	s.Node.Configure(fixture.Takes(1000, 2))
	s.Node.Start()
	s.Settled(s.Submit())
	slow = s.Fleet.Target("slow.test")
	slow.Reply(nodetest.Text("late").Late(25 * time.Second))
	for i := range 200 {
		host := slowHost(i)
		s.Net.Point(host, s.Net.Machine("slow.test"))
		ids = append(ids, s.Submit(singleAttempts, func(sub *client.Submission) {
			if webhooks {
				sub.WebhookURL = "http://" + host
			} else {
				sub.URL = "http://" + host
			}
		}))
	}
	time.Sleep(5 * time.Second)
	return slow, ids
}

func TestSlowHostsLeaveDescriptorsForAHostThatResponds(t *testing.T) {
	for name, webhooks := range map[string]bool{"jobs": false, "webhooks": true} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				slow, ids := fillDescriptors(s, webhooks)
				healthy := s.Submit()
				time.Sleep(100 * time.Millisecond)
				fixture.WantStory(t, s.Get(healthy), "completed 200: 200; delivered after 1")
				for _, id := range ids {
					fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 1")
				}
				if most := slow.MostOpen(); most < 130 || most > 150 {
					t.Errorf("the slow hosts had %d requests at once", most)
				}
			})
		})
	}
}

func TestJobThatWaitsForADescriptorCanBeCancelledAndSurvivesACrash(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		slow, ids := fillDescriptors(s, false)
		var waiting []string // the jobs start at the same instant, so any of them may be among these
		for i, id := range ids {
			if !slices.ContainsFunc(slow.Requests(), func(r nodetest.Request) bool { return r.Host == slowHost(i) }) {
				waiting = append(waiting, id)
			}
		}
		if len(waiting) < 2 || len(waiting) > 100 {
			t.Fatalf("%d jobs wait", len(waiting))
		}
		if _, err := s.Node.Client().Cancel(t.Context(), waiting[0]); err != nil {
			t.Fatal(err)
		}
		fixture.WantStory(t, s.Settled(waiting[0]), "failed 0; delivered after 1")
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
		fixture.WantStory(t, s.Settled(waiting[1]), "completed 200: 200; delivered after 1")
		s.Node.WaitIdle()
	})
}

func TestLackOfDescriptorsCostsNoRetry(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		proveKeepAlive(s) // leaves a connection to the target
		s.Node.Machine.FailDials(syscall.EMFILE)
		undelivered := s.Submit(singleAttempts)
		unsent := s.Submit(singleAttempts, fixture.To(s.Fleet.Target("other.test").URL("/")))
		time.Sleep(5 * time.Minute)
		s.Node.Machine.FailDials(nil)
		time.Sleep(5 * time.Second) // neither host is backed off
		fixture.WantStory(t, s.Get(undelivered), "completed 200: 200; delivered after 1")
		if j := s.Get(unsent); j.Status != "completed" {
			t.Errorf("the job went %q", fixture.Story(j))
		}
	})
}

func TestLackOfDescriptorsDoesNotMakeATargetUnreachable(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, _ string) {
		user := fixture.User(r.TenantOf(r.Node))
		time.Sleep(time.Minute)
		r.Node.Machine.FailDials(syscall.EMFILE)
		id := r.Submit(user, singleAttempts)
		time.Sleep(30 * time.Second)
		r.WantTargetRequests(0) // the peer gets the work of an unreachable target
		r.Node.Machine.FailDials(nil)
		r.Settled(id)
		r.WantTargetRequests(1)
	})
}
