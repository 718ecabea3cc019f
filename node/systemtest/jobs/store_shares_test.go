package jobs_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const sharedStoreBytes = 16 << 20

func limitStore(c *node.Config) { c.DBMaxBytes = sharedStoreBytes }

func TestUserWhoseResultsFillTheStoreWaitsWhileOthersGoOn(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		report := incompressible(1 << 20)
		s.Target.Answer(func(q nodetest.Request) nodetest.Reply {
			if string(q.Body) == "small" {
				return nodetest.Text("ok")
			}
			return nodetest.Text(report).Late(time.Second)
		})
		var last string
		for range 28 {
			last = s.Submit(fixture.User("ada"), fixture.NoWebhook)
		}
		check := func() {
			time.Sleep(15 * time.Second)
			if j := s.Get(last); j.Status.Ended() || j.Progress.WaitReason != "disk_space" {
				t.Fatalf("Ada's last job is %s, with the wait reason %q", j.Status, j.Progress.WaitReason)
			}
			if status, text := s.Post(fixture.CallOf(s.Submission(fixture.User("ada")))); status != 429 {
				t.Errorf("Ada's new job got %d %s", status, text)
			}
			small := s.Submit(fixture.User("bob"), func(sub *client.Submission) { sub.Body = []byte("small") })
			if j := s.Ended(small); j.Progress.WaitMS > 5000 {
				t.Errorf("Bob's job has waited %d ms", j.Progress.WaitMS)
			}
		}
		check()
		s.Node.KeepsWork = true
		s.Node.Stop()
		s.Node.Start()
		check()
		fixture.WantStory(t, s.Ended(last), "completed 200: 200; none") // once her first results have expired
		if reason := s.Get(last).Progress.WaitReason; reason != "disk_space" {
			t.Errorf("Ada's last job has waited for %q", reason)
		}
	}, limitStore, fixture.Takes(100, 4), func(c *node.Config) { c.CompletedTTLSeconds = 90 })
}

func TestUserWhoseRequestsFillTheStoreLosesATenthAndIsNotHeld(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		body := []byte(incompressible(256 << 10))
		upload := func(sub *client.Submission) { sub.UserID, sub.Body = "ada", body }
		var last string
		var err error
		for err == nil {
			var got client.Receipt
			got, err = s.Node.Client().Submit(t.Context(), s.Submission(upload, fixture.DelayedBy(time.Minute)))
			if err == nil {
				last = got.JobID
			}
			time.Sleep(time.Second)
		}
		var health struct {
			Admission struct {
				DBBytes int64 `json:"db_bytes"`
			}
		}
		s.GetJSON("/health", &health)
		used := health.Admission.DBBytes
		if !strings.Contains(err.Error(), "last tenth") || used < sharedStoreBytes*86/100 {
			t.Errorf("at %d bytes, Ada got %v", used, err)
		}
		s.Ended(s.Submit(fixture.User("bob")))
		if waited := s.Ended(last).Progress.WaitMS; waited > (70 * time.Second).Milliseconds() {
			t.Errorf("Ada's last job has waited %d ms", waited)
		}
	}, limitStore, fixture.Takes(100, 4))
}
