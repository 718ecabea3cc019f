package jobs_test

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// The 300 jobs are accepted within one millisecond of virtual time, and exceed one read of the scheduler.
func TestDelayedJobsRunByDueTimeAndThenByAcceptance(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		due := time.Now().Add(time.Minute).UnixMilli()
		jobs, want := make([]client.Submission, 300), []string{}
		for i := range jobs {
			jobs[i] = s.Submission(func(sub *client.Submission) {
				sub.Body, sub.WebhookURL, sub.ExecuteAfter = []byte(strconv.Itoa(i)), "", due
			})
			want = append(want, strconv.Itoa(i))
		}
		jobs[0].ExecuteAfter++
		want = append(want[1:], want[0])
		if _, err := s.Node.Client().SubmitBatch(t.Context(), jobs); err != nil {
			t.Fatal(err)
		}
		crashUnlessSQLite(s)
		<-time.After(time.Minute + time.Second)
		s.Until(time.Minute, "all jobs were sent", func() bool { return s.Calls() == len(jobs) })
		var got []string
		for _, q := range s.Target.Requests() {
			got = append(got, string(q.Body))
		}
		if !slices.Equal(got, want) {
			t.Errorf("the jobs ran as %v", got)
		}
	}, fixture.Takes(1000, 1))
}
