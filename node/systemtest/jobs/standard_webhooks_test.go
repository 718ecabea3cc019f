package jobs_test

import (
	"bytes"
	"encoding/base64"
	"slices"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func webhookSecret(n byte) string {
	return "whsec_" + base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{n}, 32))
}

func webhookSecrets(numbers ...byte) func(*node.Config) {
	return func(c *node.Config) {
		c.Signing.WebhookSecrets = nil
		for _, n := range numbers {
			c.Signing.WebhookSecrets = append(c.Signing.WebhookSecrets, webhookSecret(n))
		}
	}
}

// verifyStandard checks a request with the official Standard Webhooks library.
func verifyStandard(t *testing.T, secret string, r nodetest.Request) error {
	t.Helper()
	verifier, err := standardwebhooks.NewWebhook(secret)
	if err != nil {
		t.Fatal(err)
	}
	return verifier.Verify(r.Body, r.Header)
}

func TestOfficialLibraryVerifiesThroughTwoRotations(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("result \xff <é>"))
		for _, secrets := range [][]byte{{}, {1}, {2, 1}, {2}, {2, 3}, {3}} {
			s.Node.Stop()
			s.Node.Configure(webhookSecrets(secrets...))
			s.Node.Start()
			r := deliver(s)
			for n := byte(1); n <= 3; n++ {
				if err := verifyStandard(t, webhookSecret(n), r); (err == nil) != slices.Contains(secrets, n) {
					t.Errorf("signed with %v and verified with %d: %v", secrets, n, err)
				}
			}
			if r.Body[0] ^= 1; verifyStandard(t, webhookSecret(2), r) == nil {
				t.Error("verified a changed body")
			}
		}
	})
}

func TestRetryKeepsTheWebhookIDAndGetsANewTimestamp(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(nodetest.Status(503).With("Retry-After", "600"), nodetest.Status(200))
		id := s.Submit()
		s.Until(time.Hour, "the retry", func() bool { return len(s.Receiver.Requests()) == 2 })
		got := s.Receiver.Requests()
		if verifyStandard(t, webhookSecret(1), got[0]) == nil {
			t.Error("verified a stale delivery")
		}
		if err := verifyStandard(t, webhookSecret(1), got[1]); err != nil {
			t.Error(err)
		}
		for _, r := range got {
			if r.Header.Get("Webhook-Id") != "webhook:"+id {
				t.Errorf("headers %v", r.Header)
			}
		}
	}, webhookSecrets(1))
}
