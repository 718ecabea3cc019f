package stats

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestTalliesKeepTheMostRecentlyUsed(t *testing.T) {
	s, q := new(Recorder), &job.Request{Call: &job.Call{Resource: "m"}}
	total := s.tallyOf(tallyKey{}, q)
	for i := range 3 * maxTallies {
		s.tallyOf(tallyKey{user: job.TenantOfUser(fmt.Sprint(i))}, q)
		if s.tallyOf(tallyKey{}, q) != total {
			t.Fatalf("the tally of all users was replaced after %d users", i)
		}
	}
	if len(s.tallies) != maxTallies || s.recent.Len() != maxTallies {
		t.Errorf("%d tallies, %d in the list, want %d", len(s.tallies), s.recent.Len(), maxTallies)
	}
}

func TestCountingACallAllocatesNothing(t *testing.T) {
	s, q := new(Recorder), &job.Request{Call: &job.Call{Resource: "m"}}
	if n := testing.AllocsPerRun(100, func() {
		c := s.NewCall(q, job.Tenant{})
		c.AttemptEnded(job.ID{}, worker.Answer{})
		c.Finished(Outcome{})
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestQuantilesAreWithinATenth(t *testing.T) {
	var h histogram
	if got := h.quantile(0.5); got != 0 {
		t.Errorf("the median of nothing is %v", got)
	}
	for i := range 3600 {
		h.add(time.Duration(i+1) * time.Second)
	}
	for _, q := range []float64{0.01, 0.5, 0.9, 0.99} {
		if got := h.quantile(q); math.Abs(got.Seconds()/(q*3600)-1) > 0.1 {
			t.Errorf("the quantile %v is %v", q, got)
		}
	}
}
