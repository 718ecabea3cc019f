package storage_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// invoice returns a payment with a fixed idempotency key.
func invoice(s *fixture.Stage, token, body string) client.Submission {
	return s.Submission(func(sub *client.Submission) {
		sub.IdempotentKey, sub.Body = "invoice-17", []byte(body)
		sub.Headers = map[string]string{"Authorization": "Bearer " + token, "Traceparent": "trace-" + token[:1]}
	})
}

func submit(t *testing.T, n *nodetest.Node, sub client.Submission) client.Receipt {
	t.Helper()
	got, err := n.Client().Submit(t.Context(), sub)
	if err != nil {
		t.Fatal(err)
	}
	return got
}

func TestRepeatWithARenewedTokenIsADuplicate(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		id := s.Settled(submit(t, s.Node, invoice(s, "first", `{"amount":12,"to":"bob"}`)).JobID).JobID
		renewed, other := invoice(s, "second", `{"to": "bob", "amount": 12.0}`), invoice(s, "first", `{"amount":13}`)
		if got := submit(t, s.Node, other); got.JobID != id || !got.PayloadMismatch {
			t.Errorf("within the minimum, another body got %+v", got)
		}
		for _, wait := range []time.Duration{time.Minute, time.Hour, time.Hour} {
			stopFor(s, wait)
			if got := submit(t, s.Node, renewed); got.JobID != id || got.PayloadMismatch {
				t.Errorf("after %s more, the repeat got %+v", wait, got)
			}
			<-time.After(time.Minute)
		}
		if got := submit(t, s.Node, other); got.Duplicate {
			t.Errorf("after the minimum, another body got %+v", got)
		}
	})
}

func TestLateRepeatWithOtherCredentialsGetsNoResponse(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		viaRoute := func(token string) *fixture.ViaCall {
			return s.PostPlain("/charges", "{}", "Idempotency-Key", "k", "X-Aqueduct-User-Id", "ada",
				"Authorization", token, "Cookie", "session=1")
		}
		viaProxy := func(token string) int { return s.CallWith(fixture.CallOf(invoice(s, token, "{}"))).Status }
		s.Target.Reply(nodetest.Text("paid"))
		for range 3 {
			viaRoute("first").Want(t, http.StatusOK, "paid")
			viaRoute("second").Want(t, http.StatusUnprocessableEntity, "other credentials")
			if same, other := viaProxy("first"), viaProxy("second"); same != 200 || other != 422 {
				t.Errorf("/proxy responds with %d to the same token, and with %d to another", same, other)
			}
			stopFor(s, time.Hour)
			<-time.After(time.Minute)
		}
		s.WantTargetRequests(2)
	}, fixture.DefaultRoute)
}

func TestRedriveRunsBesideALaterJobWithAnotherBody(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(400), nodetest.Status(200))
		failed := s.Settled(submit(t, s.Node, invoice(s, "first", `{"amount":12}`)).JobID).JobID
		stopFor(s, 3*time.Hour)
		s.Settled(submit(t, s.Node, invoice(s, "first", `{"amount":13}`)).JobID)
		stopFor(s, time.Hour)
		if status, _, reply := s.Send(http.MethodPost, "/jobs/"+failed+"/redrive?again=true", nil, nil); status != 201 {
			t.Fatalf("the redrive got %d %s", status, reply)
		}
		if got := submit(t, s.Node, invoice(s, "second", `{"amount":13}`)); !got.Duplicate || got.PayloadMismatch {
			t.Errorf("a repeat of the later job got %+v", got)
		}
	})
}
