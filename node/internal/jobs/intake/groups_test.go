package intake_test

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/bulk"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// cancelledGroup cancels each new job, which takes until synced is closed.
type cancelledGroup struct {
	intake.Groups
	waiting atomic.Int64
	synced  chan struct{}
}

func (g *cancelledGroup) Accepted(context.Context, *job.Job) bool {
	g.waiting.Add(1)
	<-g.synced
	return true
}

func TestBulkJobsOfACancelledGroupShareADiskSync(t *testing.T) {
	bubble(t, func(t *testing.T) {
		group := &cancelledGroup{synced: make(chan struct{})}
		r := newFixture(t, func(c *intake.Config) { c.Groups = group })
		var requests []*job.Request
		for i := range 3 {
			requests = append(requests, request("ada", strconv.Itoa(i), func(q *job.Request) { q.Group = "q1" }))
		}
		tickets, done := new(bulk.Pipelines).Open(requests)
		defer done()
		var all sync.WaitGroup
		for i, ticket := range tickets {
			all.Go(func() {
				got, err := r.intake.Submit(ticket.Context(t.Context()), intake.Submission{Request: requests[i]})
				if ticket.End(err != nil); !got.Cancelled {
					t.Errorf("got %+v (%v), want a cancelled job", got, err)
				}
			})
		}
		synctest.Wait()
		if got := group.waiting.Load(); got != 3 {
			t.Errorf("%d of 3 cancellations wait for the disk together", got)
		}
		close(group.synced)
		all.Wait()
	})
}
