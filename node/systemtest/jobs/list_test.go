package jobs_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// Pagination neither skips nor repeats a job while jobs are submitted and finish.
func TestListPaginatesWhileJobsArrive(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		var ids []string
		more := func() {
			ids = append(ids, s.Submit(fixture.User(fmt.Sprint("user-", len(ids)%2))))
			<-time.After(3 * time.Millisecond)
		}
		for range 90 {
			more()
		}
		there := len(ids)
		var got []string
		for j, err := range s.Node.Client().List(t.Context(), client.Query{PageSize: 10}) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, j.JobID)
			if len(got)%5 == 0 {
				more()
			}
		}
		for i, id := range got {
			if want := ids[there-1-i]; id != want {
				t.Fatalf("number %d of the list is %s, want %s", i, id, want)
			}
		}
		if len(got) != there {
			t.Errorf("%d jobs listed, %d were there", len(got), there)
		}
		s.Node.WaitIdle()
		s.Node.Stop()
		s.Node.Start()
		if n := len(s.List(client.Query{UserID: "user-1", PageSize: 7})); n != len(ids)/2 {
			t.Errorf("%d jobs of one user listed, want %d", n, len(ids)/2)
		}
	}, fixture.Takes(100, 5))
}

// A list can be filtered by status.
func TestListFilters(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		other := s.Fleet.Target("other.test")
		other.Reply(nodetest.Status(500))
		good := s.Submit()
		s.Settled(good)
		<-time.After(time.Second)
		bad := s.Submit(fixture.To(other.URL("/")), retries(0))
		s.Settled(bad)
		<-time.After(time.Second)
		s.Receiver.Reply(nodetest.Status(410))
		rejected := s.Submit()
		s.Settled(rejected)
		<-time.After(time.Second)
		s.Target.Reply(nodetest.Text("late").Late(time.Hour))
		waiting := s.Submit(fixture.Timeout(0))
		for name, c := range map[string]struct {
			q    client.Query
			want []string
		}{
			"all":       {client.Query{}, []string{waiting, rejected, bad, good}},
			"queued":    {client.Query{Status: job.Queued}, []string{waiting}},
			"failed":    {client.Query{Status: job.Failed}, []string{bad}},
			"target":    {client.Query{Target: other.Address}, []string{bad}},
			"rejected":  {client.Query{Webhook: job.WebhookRejected}, []string{rejected}},
			"delivered": {client.Query{Webhook: job.WebhookDelivered, Status: job.Completed}, []string{good}},
			"nobody's":  {client.Query{UserID: "nobody"}, nil},
		} {
			if got := s.List(c.q); fmt.Sprint(got) != fmt.Sprint(c.want) {
				t.Errorf("%s: %v, want %v", name, got, c.want)
			}
		}
		if j := s.Get(good); j.Status != job.Completed {
			t.Errorf("job is %s", fixture.Story(j))
		}
	})
}

// A finished job is retained for the TTL that the operator has set, and then deleted together with its key.
func TestRetention(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		good := s.Submit()
		s.Settled(good)
		s.Target.Reply(nodetest.Status(500))
		bad := s.Submit(retries(0))
		s.Settled(bad)
		for _, c := range []struct {
			wait time.Duration
			left int
		}{{29 * time.Minute, 2}, {2 * time.Minute, 1}, {88 * time.Minute, 1}, {2 * time.Minute, 0}} {
			<-time.After(c.wait)
			if n := len(s.List(client.Query{})); n != c.left {
				t.Errorf("%d jobs are kept, want %d", n, c.left)
			}
		}
		if _, err := s.Node.Client().Get(t.Context(), good); err == nil {
			t.Error("an expired job is shown")
		}
	}, func(c *node.Config) { c.CompletedTTLSeconds, c.FailedTTLSeconds = 1801, 7201 })
}
