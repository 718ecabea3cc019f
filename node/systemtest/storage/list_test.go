package storage_test

import (
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestListOfEndedJobsSkipsTheBacklog(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.KeepsWork = true
		addBacklog := func(hundreds int, edit ...func(*client.Submission)) {
			for range hundreds {
				<-time.After(time.Millisecond)
				batch := make([]client.Submission, 100)
				for i := range batch {
					batch[i] = s.Submission(edit...)
				}
				if results, err := s.Node.Client().SubmitBatch(t.Context(), batch); err != nil || results[99].Err != nil {
					t.Fatal(results, err)
				}
			}
		}
		failed, rejected := submitCancelled(s), submitWithReply(s, 401)
		s.Override("POST", "/targets/"+job.HostOf(s.Target.Address)+"/pause", "")
		addBacklog(11)
		addBacklog(11, fixture.DelayedBy(time.Hour))
		for query, want := range map[string]string{
			"status=failed": failed, "status=failed&user_id=" + s.Submission().UserID: failed, "status=completed": rejected, "webhook=rejected": rejected,
		} {
			var page struct {
				Jobs []client.Job `json:"jobs"`
			}
			if s.GetJSON("/jobs?"+query, &page); len(page.Jobs) != 1 || page.Jobs[0].JobID != want {
				t.Errorf("the first page of %s is %+v", query, page.Jobs)
			}
		}
		addBacklog(fixture.UnlessShort(80, 1), fixture.DelayedBy(time.Hour)) // more than SQLite skips for one page
		<-time.After(time.Millisecond)
		want := []string{submitCancelled(s), failed}
		if got := s.List(client.Query{Status: job.Failed}); !slices.Equal(got, want) {
			t.Errorf("the failed jobs are %v, want %v", got, want)
		}
	})
}
