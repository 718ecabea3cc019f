package jobs_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// Two unclustered nodes on one network do not affect each other.
func TestTwoNodesAreIndependent(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s := &fixture.Stage{Fleet: f, T: t, Target: f.Target("target.test"), Receiver: f.Receiver("receiver.test")}
		a, b := f.Node("a"), f.Node("b")
		s.Node = a
		s.Target.Reply(nodetest.Text("done").Late(time.Second))
		sub := s.Submission()
		var ids []string
		for _, n := range []*nodetest.Node{a, b} {
			got, err := n.Client().Submit(t.Context(), sub)
			if err != nil || got.Duplicate {
				t.Fatalf("submit: %+v, %v", got, err)
			}
			ids = append(ids, got.JobID)
		}
		f.Until(time.Second, "both are called", func() bool { return s.Target.Open() == 2 })
		a.Kill(nodetest.ProcessDeath)
		b.WaitIdle()
		s.Node = b
		fixture.WantStory(t, s.Get(ids[1]), "completed 200: 200; delivered after 1")
		if _, err := b.Client().Get(t.Context(), ids[0]); err == nil {
			t.Error("one node shows the job of the other")
		}
		a.Start()
		s.Node = a
		fixture.WantStory(t, s.Settled(ids[0]), "completed 200: crashed_worker 200; delivered after 1")
		seen := map[string]bool{}
		for _, r := range s.Target.Requests() {
			seen[r.Header.Get("X-Aqueduct-Node-Id")] = true
		}
		if fmt.Sprint(seen) != "map[a:true b:true]" {
			t.Errorf("the target saw %v", seen)
		}
	})
}

// The links to the target and the receiver fail and recover repeatedly. Every job still finishes and is delivered.
func TestJobsSurviveFlappingLinks(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		random := rand.New(rand.NewPCG(1, 2))
		var ids []string
		for range 10 {
			for i := range 10 {
				ids = append(ids, s.Submit(fixture.User(fmt.Sprint("user-", i)), retries(50), fixture.Timeout(20*time.Second)))
			}
			other := []*nodetest.Machine{s.Target.Machine, s.Receiver.Machine}[random.IntN(2)]
			s.Net.Cut(s.Node.Machine, other)
			<-time.After(time.Duration(random.IntN(15_000)) * time.Millisecond)
			s.Net.Heal(s.Node.Machine, other)
			<-time.After(time.Duration(random.IntN(3000)) * time.Millisecond)
		}
		s.Node.WaitIdle()
		for _, id := range ids {
			if j := s.Get(id); j.Status != job.Completed || j.Webhook.State != job.WebhookDelivered {
				t.Errorf("job went %s", fixture.Story(j))
			}
		}
	}, fixture.Takes(20, 3))
}

// A deadline that passes while the node is down is honoured by the next process: the job is not sent.
func TestDeadlineWhileTheNodeIsDown(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("slow").Late(time.Hour), nodetest.Text("done"))
		before := func(wait time.Duration) func(*client.Submission) {
			at := time.Now().Add(wait).UnixMilli()
			return func(sub *client.Submission) { sub.ExecuteBefore = at }
		}
		open := s.Submit(fixture.Timeout(0))
		late, inTime := s.Submit(before(time.Minute)), s.Submit(before(time.Hour))
		<-time.After(time.Second)
		s.Node.Kill(nodetest.ProcessDeath)
		<-time.After(2 * time.Minute)
		s.Node.Start()
		fixture.WantStory(t, s.Settled(late), "failed 0; delivered after 1")
		fixture.WantStory(t, s.Settled(inTime), "completed 200: 200; delivered after 1")
		fixture.WantStory(t, s.Settled(open), "completed 200: crashed_worker 200; delivered after 1")
		for _, r := range s.Target.Requests() {
			if r.Header.Get("X-Aqueduct-Job-Id") == late {
				t.Error("the job was sent after its deadline")
			}
		}
	})
}

// A client keeps watching a job across any kind of node crash.
func TestWatchSurvivesACrash(t *testing.T) {
	for _, by := range fixture.Deaths() {
		t.Run(by.String(), func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(nodetest.Text("late").Late(10*time.Second), nodetest.Text("done").Late(10*time.Second))
				id := s.Submit()
				var list []fixture.SSEEvent
				watched := make(chan struct{})
				go func() {
					defer close(watched)
					for e, err := range s.Node.Client().Watch(t.Context(), id, "") {
						if err != nil {
							t.Errorf("watch: %v", err)
						}
						list = append(list, fixture.SSEEvent{ID: e.ID, Name: e.Name})
					}
				}()
				<-time.After(5 * time.Second)
				s.Node.Kill(by)
				<-time.After(5 * time.Second)
				s.Node.Start()
				<-watched
				last := list[len(list)-1]
				if last.Name != "completed" || last.ID != "6" || list[0].Name != "queued" {
					t.Errorf("the client got %+v", list)
				}
				if j := s.Settled(id); j.Status != job.Completed {
					t.Errorf("the job went %s", fixture.Story(j))
				}
			})
		})
	}
}

// A client can request stronger durability than the node's default. Such a job survives a power cut.
func TestPerRequestDurability(t *testing.T) {
	for _, by := range []nodetest.Death{nodetest.PowerCut, nodetest.TornPowerCut} {
		t.Run(by.String(), func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(nodetest.Hang())
				<-time.After(time.Second)
				usual, err := s.Node.Client().Submit(t.Context(), s.Submission())
				if err != nil || usual.Durability != "flush" {
					t.Errorf("usual: %+v, %v", usual, err)
				}
				safe, err := s.Node.Client().Submit(t.Context(), s.Submission(func(sub *client.Submission) { sub.WithDurability = "sync" }))
				if err != nil || safe.Durability != "sync" {
					t.Errorf("safe: %+v, %v", safe, err)
				}
				s.Node.Kill(by)
				s.Target.Reply(nodetest.Text("done"))
				s.Node.Start()
				s.Node.WaitIdle()
				if j := s.Get(safe.JobID); j.Status != job.Completed {
					t.Errorf("the job went %s", fixture.Story(j))
				}
			}, fixture.Flushed)
		})
	}
}
