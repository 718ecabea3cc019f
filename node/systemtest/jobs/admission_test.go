package jobs_test

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// pending limits the number of a target's unfinished jobs.
func pending(n int) func(*node.Config) {
	return func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = n }
}

// trySubmit submits a job and returns the rejection reason and retry delay. The reason is "" if the job was accepted.
func trySubmit(s *fixture.Stage, edit ...func(*client.Submission)) (reason string, again time.Duration) {
	s.T.Helper()
	_, err := s.Node.Client().Submit(s.T.Context(), s.Submission(edit...))
	if err == nil {
		return "", 0
	}
	var refusal *fault.Error
	if !errors.As(err, &refusal) || refusal.Limit == nil {
		s.T.Fatalf("submit: %v", err)
	}
	return refusal.Limit.Reason, refusal.RetryAfter
}

// wantRejection checks that a job is rejected for the given reason, or accepted if reason is "".
func wantRejection(s *fixture.Stage, reason string, edit ...func(*client.Submission)) {
	s.T.Helper()
	got, again := trySubmit(s, edit...)
	if got != reason || got != "" && again != 5*time.Second {
		s.T.Fatalf("refused for %q with Retry-After %v, want %q", got, again, reason)
	}
}

// A tenant that has filled a target's backlog does not lock out a quiet one. At 110% of the budget the quiet tenant's job is still
// accepted, and the busy tenant is rejected for exceeding its share.
func TestQuietTenantIsAdmittedToAFullTarget(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.KeepsWork = true
		s.Target.Reply(nodetest.Text("done").Late(time.Hour))
		for i := range 100 {
			wantRejection(s, "", fixture.Labelled("busy", i))
		}
		wantRejection(s, "upstream_queue", fixture.Labelled("busy", 100))
		for i := range 10 {
			wantRejection(s, "", fixture.Labelled("quiet", i))
		}
		wantRejection(s, "queue_fair_share", fixture.Labelled("busy", 101))
		wantRejection(s, "", fixture.Labelled("quiet", 11))
	}, fixture.Takes(0.25, 1), pending(100))
}

// A rejected job leaves its key free and the target's backlog unchanged.
func TestRejectedJobLeavesNoState(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(time.Second))
		sub := s.Submission()
		for range 5 {
			s.Submit()
		}
		for range 20 {
			if _, err := s.Node.Client().Submit(t.Context(), sub); err == nil {
				t.Fatal("accepted beyond the budget")
			}
		}
		s.Node.WaitIdle()
		got, err := s.Node.Client().Submit(t.Context(), sub)
		if err != nil || got.Duplicate {
			t.Fatalf("afterwards: %+v, %v", got, err)
		}
		s.Node.WaitIdle()
		if n := len(s.Target.Requests()); n != 6 {
			t.Errorf("%d calls", n)
		}
	}, fixture.Takes(10, 1), pending(5))
}

// A rejected redrive also reports the target's load.
func TestRejectedRedriveReportsTheLoad(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("first"), nodetest.Text("done").Late(time.Second))
		first := s.Submit()
		s.Node.WaitIdle()
		s.Submit()
		status, h, answer := s.Send(http.MethodPost, "/jobs/"+first+"/redrive", nil, nil)
		if status != http.StatusTooManyRequests || h.Get("X-Aqueduct-Upstream-Backlog") != "1" || h.Get("X-Aqueduct-Queue-Backlog") != "1" || h.Get("X-Aqueduct-Active-Queues") != "1" || !strings.Contains(answer, `"current":1`) || h.Get("X-Aquifer-Admission-Pressure") != "1.000" {
			t.Errorf("response: %d %v %s", status, h, answer)
		}
		s.Node.WaitIdle()
	}, fixture.Takes(10, 1), pending(1))
}

// While new jobs are rejected, duplicates still get a response and accepted jobs still run.
func TestDuplicatesPassAFullTarget(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(time.Second))
		first := s.Submission()
		if _, err := s.Node.Client().Submit(t.Context(), first); err != nil {
			t.Fatal(err)
		}
		wantRejection(s, "upstream_queue")
		got, err := s.Node.Client().Submit(t.Context(), first)
		if err != nil || !got.Duplicate {
			t.Errorf("the same key: %+v, %v", got, err)
		}
		s.Node.WaitIdle()
	}, fixture.Takes(1, 1), pending(1))
}

// A user whose webhooks pile up is rejected once other users have work too. The other users are not.
func TestWebhookBacklogOfOneUser(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(nodetest.Status(503))
		for range 40 {
			wantRejection(s, "", fixture.User("owing"))
		}
		s.Until(time.Minute, "all called", func() bool { return len(s.Target.Requests()) == 40 })
		other, slow := s.Fleet.Receiver("other.test"), s.Fleet.Target("slow.test")
		slow.Reply(nodetest.Text("done").Late(time.Hour))
		away := func(sub *client.Submission) { sub.WebhookURL = other.URL("/") }
		s.Submit(fixture.User("other"), away, fixture.To(slow.URL("/")), fixture.Timeout(2*time.Hour))
		wantRejection(s, "webhook_backlog", fixture.User("owing"))
		wantRejection(s, "", fixture.User("other"), away)
		s.Receiver.Reply(nodetest.Status(200))
		s.Node.WaitIdle()
		wantRejection(s, "", fixture.User("owing"))
		s.Node.WaitIdle()
	}, fixture.Takes(100, 10), func(c *node.Config) { c.Pacing.MaxPendingWebhooks = 10 })
}

// With account queues off, tenants share one queue unless a tenant asks for its own.
func TestSharedQueue(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("first").Late(time.Second), nodetest.Text("done"))
		s.Submit(fixture.Labelled("first", 0)) // occupies the slot while the other jobs arrive
		for i := range 3 {
			s.Submit(fixture.Labelled("a", i))
		}
		s.Submit(fixture.Labelled("b", 0))
		s.HeadersOf(`{"user_id":"c","idempotent_key":"1","method":"GET","headers":{"X-Tenant":"c","X-N":"0"},"url":"`+
			s.Target.URL("/work")+`","webhook_url":"`+s.Receiver.URL("/hook")+`"}`,
			map[string]string{"X-Aquifer-Account-Queue": "enabled"})
		s.Node.WaitIdle()
		if got := order(s.Target.Requests()[1:]); got != "a0 c0 a1 a2 b0" && got != "c0 a0 a1 a2 b0" {
			t.Errorf("served %s", got)
		}
	}, fixture.Takes(1000, 1), func(c *node.Config) { c.Pacing.AccountQueue = "off" })
}

// The health endpoint reports the pressure of the fullest target, relative to the budget that this target requested.
func TestHealthReportsThePressure(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		pressure := func(want float64) {
			t.Helper()
			h, err := s.Node.Client().Health(t.Context())
			if err != nil || h.Queues.AdmissionPressure != want {
				t.Errorf("the pressure is %v, want %v (%v)", h.Queues.AdmissionPressure, want, err)
			}
		}
		pressure(0)
		s.Target.Reply(nodetest.Text("done").Late(time.Minute))
		for range 85 {
			s.Submit()
		}
		pressure(0.5)
		small := s.Fleet.Target("small.test")
		small.Reply(nodetest.Text("first").With("X-Aqueduct-Max-Backlog", "10"), nodetest.Text("done").Late(time.Minute))
		for range 10 {
			s.Submit(fixture.To(small.URL("/")))
			<-time.After(time.Second)
		}
		pressure(0.667)
		s.Node.WaitIdle()
		pressure(0)
	}, fixture.Takes(1000, 1), pending(100))
}

// A client obeys the advice, and submits jobs for a target that takes two a second.
func TestInboundRateFallsOnlyBeforeTheBacklogIsFull(t *testing.T) {
	for limit, wantCut := range map[int]bool{10_000: false, 300: true} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			rate := 5.0
			for began, n := time.Now(), 0; time.Since(began) < 2*time.Minute; n++ {
				body := fmt.Sprintf(`{"user_id":"a","idempotent_key":"%d","method":"GET","url":%q}`, n, s.Target.URL("/"))
				status, h, _ := s.Send("POST", "/jobs", strings.NewReader(body), nil)
				if status != 201 {
					t.Fatalf("with a limit of %d, job %d got %d", limit, n, status)
				}
				rate, _ = strconv.ParseFloat(h.Get("X-Aqueduct-Rps"), 64)
				time.Sleep(time.Duration(float64(time.Second) / min(rate, 5)))
			}
			if cut := rate < 160; cut != wantCut {
				t.Errorf("with a limit of %d, the advice is %v jobs a second", limit, rate)
			}
		}, fixture.Takes(2, 1), pending(limit), func(c *node.Config) { c.Inbound.Enabled = true })
	}
}

// Responses, including rejections, give each client a rate. The rates sum to no more than the node's limit.
func TestInboundRate(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		// A validation error carries the rate too.
		told := func(user string) string { return s.HeadersOf(`{"user_id":"`+user+`"}`, nil).Get("X-Aqueduct-Rps") }
		if got := told("a"); got != "160.00" {
			t.Errorf("the only client got %q", got)
		}
		if got := told("b"); got != "80.00" {
			t.Errorf("one of two got %q", got)
		}
		<-time.After(10 * time.Second)
		if got := told("b"); got != "160.00" {
			t.Errorf("the only recent client got %q", got)
		}
	}, func(c *node.Config) { c.Inbound.Enabled = true })
}
