package models_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// signed returns the headers of one try of an AWS SDK's call.
func signed(invocation string, attempt int) []string {
	return []string{
		"Authorization", "AWS4-HMAC-SHA256 Credential=AKID/20000101/us-east-1/bedrock/aws4_request, SignedHeaders=host, Signature=" + rand.Text(),
		"X-Amz-Date", time.Now().UTC().Format("20060102T150405Z"),
		"Amz-Sdk-Invocation-Id", invocation, "Amz-Sdk-Request", fmt.Sprintf("attempt=%d; max=5", attempt),
	}
}

func TestSignedCallsShareAQuota(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(tokenBucket(30, 100*time.Millisecond))
		var calls []*fixture.ViaCall
		for i := range 90 {
			calls = append(calls, s.AskModel("m", signed(fmt.Sprint(i), 1)...))
		}
		fixture.WantAll(t, calls, 200, "done", 135*time.Second)
		if sent := len(s.Target.Requests()); sent > 93 {
			t.Errorf("the target got %d requests for 90 calls", sent)
		}
	}, fixture.DefaultRoute)
}

func TestSignedCallWaitsUntilItsSignatureExpires(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.StartVia()
		c := s.StartVia(signed("a", 1)...).Want(t, http.StatusTooManyRequests, "signature_expired")
		if h := c.Header; c.Took.Round(5*time.Second) != 4*time.Minute || h.Get("X-Amzn-Errortype") != "ThrottlingException" || h.Get("X-Should-Retry") != "" {
			t.Errorf("got %v after %v", h, c.Took)
		}
		time.Sleep(10 * time.Minute)
		s.WantTargetRequests(1)
	}, fixture.Route(time.Hour), fixture.Takes(1.0/280, 1))
}

func TestSignedRetryTakesOverOnlyItsOwnCall(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("mine").Late(10*time.Second), nodetest.Text("other"))
		s.Abandon(signed("a", 1)...)
		s.StartVia(signed("b", 2)...).WantBody(t, "other")
		s.StartVia(signed("a", 2)...).WantBody(t, "mine")
	}, resumeFor(time.Minute), fixture.Takes(100, 10))
}

func TestSignedRetryInheritsTheExpiryOfTheCallThatItTakesOver(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.StartVia()
		first := s.StartVia(signed("a", 1)...)
		time.Sleep(3 * time.Minute)
		first.HangUp()
		fixture.WantAll(t, []*fixture.ViaCall{s.StartVia(signed("a", 2)...)}, http.StatusTooManyRequests, "signature_expired", 61*time.Second)
	}, resumeFor(time.Minute), fixture.Takes(1.0/280, 1))
}
