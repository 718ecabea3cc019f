package storage_test

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// payment is one submission, which its client may send many times.
type payment struct {
	*fixture.Stage
	sub client.Submission
}

func newPayment(s *fixture.Stage) payment {
	return payment{s, s.Submission(fixture.NoWebhook, func(sub *client.Submission) { sub.Method = http.MethodPost })}
}

// run submits the payment as a new job, which ends with the given status.
func (p payment) run(status int) string {
	p.T.Helper()
	p.Target.Reply(nodetest.Status(status))
	got, err := p.Node.Client().Submit(p.T.Context(), p.sub)
	if err != nil || got.Duplicate {
		p.T.Fatalf("the submission got %+v, %v; want a new job", got, err)
	}
	return p.Ended(got.JobID).JobID
}

// rerun redrives a job with again, and returns the rerun once it has ended with the given status.
func (p payment) rerun(id string, status int) string {
	p.T.Helper()
	p.Target.Reply(nodetest.Status(status))
	got, err := p.Node.Client().RedriveAgain(p.T.Context(), id, client.HeaderChanges{})
	if err != nil || got.Duplicate {
		p.T.Fatalf("the redrive got %+v, %v; want a new job", got, err)
	}
	return p.Ended(got.JobID).JobID
}

func (p payment) wantDuplicateOf(id string) {
	p.T.Helper()
	if got, err := p.Node.Client().Submit(p.T.Context(), p.sub); err != nil || got.JobID != id {
		p.T.Errorf("a repeat got %+v, %v; want %s", got, err, id)
	}
	path := "/results?user_id=" + p.sub.UserID + "&idempotent_key=" + p.sub.IdempotentKey
	if status, body := p.Ask(http.MethodGet, path, ""); !strings.Contains(body, id) {
		p.T.Errorf("GET /results got %d %s, want %s", status, body, id)
	}
}

func TestRerunHoldsTheKeyUntilTheNextNightlyJob(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		p := newPayment(s)
		id := p.run(400)
		for _, status := range []int{400, 200} { // the second rerun still counts from the first job
			stopFor(s, 4*time.Hour)
			id = p.rerun(id, status)
			p.wantDuplicateOf(id)
		}
		stopFor(s, 15*time.Hour)
		p.wantDuplicateOf(id)
		stopFor(s, time.Hour)
		p.run(200)
	})
}

func TestLateRerunHoldsTheKeyForItsOwnMinimum(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		p := newPayment(s)
		id := p.run(400)
		stopFor(s, 3*day)
		id = p.rerun(id, 200)
		stopFor(s, 25*time.Minute)
		p.wantDuplicateOf(id)
		stopFor(s, 10*time.Minute)
		p.run(200)
	})
}

func TestFailedRerunOfASuccessHoldsTheKeyAsLongAsItsOriginal(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		p := newPayment(s)
		id := p.rerun(p.run(200), 400)
		stopFor(s, 23*time.Hour)
		p.wantDuplicateOf(id)
	})
}

func TestRepeatFindsARerunWhoseHeadersAnOperatorHasChanged(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		p := newPayment(s)
		id := p.run(400)
		for i, status := range []int{400, 200} {
			s.Target.Reply(nodetest.Status(status))
			changes := client.HeaderChanges{Headers: map[string]string{"X-Api-Version": strconv.Itoa(i)}}
			got, err := s.Node.Client().RedriveWith(t.Context(), id, changes)
			if err != nil {
				t.Fatal(err)
			}
			id = s.Ended(got.JobID).JobID
		}
		stopFor(s, 3*time.Hour)
		p.wantDuplicateOf(id)
		s.WantTargetRequests(3)
	})
}

func TestRedriveReturnsALaterJobWithTheSameRequest(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		p := newPayment(s)
		monday := p.run(200)
		stopFor(s, day)
		tuesday := p.run(200)
		got, err := s.Node.Client().Redrive(t.Context(), monday)
		if err != nil || got.JobID != tuesday || !got.Duplicate || got.RedriveOf != monday {
			t.Errorf("the redrive got %+v, %v; want %s", got, err, tuesday)
		}
		p.wantDuplicateOf(p.rerun(monday, 200))
		s.WantTargetRequests(3)
	})
}

func TestRerunLeavesTheKeyToALaterJobWithAnotherRequest(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		p := newPayment(s)
		first := p.run(400)
		stopFor(s, 3*time.Hour)
		p.sub.Body = []byte("corrected")
		corrected := p.run(200)
		stopFor(s, time.Hour)
		p.rerun(first, 400)
		p.wantDuplicateOf(corrected)
	})
}

func TestRepeatOfARoutesCallGetsTheResponseOfItsRerun(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(400), nodetest.Text("paid").Late(time.Second))
		id := s.StartVia("Idempotency-Key", "k").ID()
		s.Ended(id)
		s.WantRedrive(id, http.StatusCreated, "")
		for range 2 { // while the rerun is in flight, and after it
			s.StartVia("Idempotency-Key", "k").Want(t, http.StatusOK, "paid")
		}
		s.WantTargetRequests(2)
	}, fixture.Route(0))
}

func TestRerunKeepsItsKeyWhenItsNodeStops(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		p := newPayment(r.Stage)
		p.sub.UserID = r.TenantOf(r.Nodes[1])
		id := p.rerun(p.run(400), 200)
		p.wantDuplicateOf(id)
		r.Nodes[1].Stop()
		<-time.After(10 * time.Second)
		p.wantDuplicateOf(id)
		r.Nodes[1].Start()
		<-time.After(time.Minute)
		p.wantDuplicateOf(id)
	})
}
