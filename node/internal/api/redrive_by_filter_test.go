package api_test

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

func TestRedriveOfOrderedJobsReadsTheOlderPagesOnce(t *testing.T) {
	const jobs, pageSize = 250, "10"
	f := newFake()
	var want, got []job.ID
	for n := byte(1); n <= jobs; n++ {
		s := queuedJob(n, 0)
		s.Job.Request.OrderKey, s.State.Status = "repo", job.Failed
		f.jobs[s.Job.ID], want = s, append(want, s.Job.ID)
	}
	lastPageReads, rejected := 0, false
	f.list = func(ctx context.Context, q store.Query) (store.Page, error) {
		page, err := pages(jobs)(ctx, q)
		for i, s := range page.Jobs {
			page.Jobs[i] = f.jobs[s.Job.ID]
		}
		if page.Next.IsZero() {
			lastPageReads++
		}
		return page, err
	}
	f.redrive = func(_ context.Context, id job.ID) (intake.Receipt, error) {
		if id == idOf(15) && !rejected {
			rejected = true
			return intake.Receipt{}, fault.New(fault.Overloaded, "try again")
		}
		s := f.jobs[id]
		s.State.RedrivenAs = idOf(jobs + 1)
		f.jobs[id], got = s, append(got, id)
		return intake.Receipt{ID: s.State.RedrivenAs, RedriveOf: id}, nil
	}

	rt, cursor := client.InProcess(f.handler()), ""
	for more := true; more; more = cursor != "" {
		_, body := doRequest(t, rt, http.MethodPost, "/jobs/redrive?limit="+pageSize+"&cursor="+cursor, nil)
		var page struct {
			Next string `json:"next_cursor"`
		}
		if err := json.Unmarshal([]byte(body), &page); err != nil {
			t.Fatal(err)
		}
		cursor = page.Next
	}
	if !slices.Equal(got, want) {
		t.Errorf("redrove %v, want the oldest first", got)
	}
	if lastPageReads > 3 { // for the plan, and to find that nothing is left
		t.Errorf("the last page was read %d times", lastPageReads)
	}
}
