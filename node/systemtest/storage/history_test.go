package storage_test

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const day = 24 * time.Hour

// stopFor lets time pass without the cost of an idle node's timers.
func stopFor(s *fixture.Stage, d time.Duration) {
	s.Node.Stop()
	<-time.After(d)
	s.Node.Start()
}

func TestFinishedJobsStayForDays(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		ids := map[string]string{
			"delivered": submitWithReply(s, 200), "rejected": submitWithReply(s, 401), "failed": submitCancelled(s),
		}
		stopFor(s, 3*day-time.Hour)
		wantKept(s, time.Second, ids, "delivered failed rejected")
		s.WantSeries("history_jobs 3")
		stopFor(s, 11*day)
		wantKept(s, 0, ids, "failed rejected")
		stopFor(s, time.Hour)
		wantKept(s, 0, ids, "")
	})
}

func TestKeyOfA2xxHoldsForLessThanADay(t *testing.T) {
	for name, c := range map[string]struct {
		edit func(*node.Config)
		want string
	}{
		"by default":           {fixture.Defaults, "same same new"},
		"with a set retention": {keeps(2*3600, 7200), "same new same"},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
				daily := func(sub *client.Submission) { sub.IdempotentKey = "daily" }
				var got []string
				last := s.Settled(s.Submit(daily)).JobID
				for _, wait := range []time.Duration{time.Hour, 22 * time.Hour, 31 * time.Minute} {
					stopFor(s, wait)
					r, err := s.Node.Client().Submit(t.Context(), s.Submission(daily))
					if err != nil {
						t.Fatal(err)
					}
					got = append(got, map[bool]string{true: "same", false: "new"}[r.JobID == last])
					last = s.Settled(r.JobID).JobID
				}
				if strings.Join(got, " ") != c.want {
					t.Errorf("the submissions get the jobs %v, want %s", got, c.want)
				}
			}, c.edit)
		})
	}
}

func TestHistoryMakesRoomForNewJobs(t *testing.T) {
	const limit = 16 << 20
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		ids := map[string]string{"failed": submitCancelled(s)}
		random := rand.NewChaCha8([32]byte{})
		for round := range 8 { // together 19 MB
			for range 4 {
				body := make([]byte, 600_000)
				_, _ = random.Read(body)
				s.Target.Reply(nodetest.Status(200).Body(string(body)))
				ids["latest"] = s.Ended(s.Submit(fixture.NoWebhook)).JobID
			}
			if round == 0 {
				ids["oldest"] = ids["latest"]
			}
			stopFor(s, time.Hour)
			<-time.After(10 * time.Second)
		}
		wantKept(s, 0, ids, "failed latest")
	}, func(c *node.Config) { c.DBMaxBytes = limit })
}
