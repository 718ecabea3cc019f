package handoff

import (
	"bytes"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

func TestTokenCountsStayOffTheWire(t *testing.T) {
	c, err := newCodec()
	if err != nil {
		t.Fatal(err)
	}
	encode := func(a job.Attempt) []byte {
		attempts := []job.Attempt{a}
		b, err := c.encodeBatch([]store.Handed{{Job: new(job.Job), State: job.State{Attempts: attempts}}})
		if err != nil || attempts[0] != a {
			t.Fatalf("the caller's attempt is now %+v: %v", attempts[0], err)
		}
		return b
	}
	if !bytes.Equal(encode(job.Attempt{Number: 1, InputTokens: 30, OutputTokens: 12, WaitReason: 1}), encode(job.Attempt{Number: 1})) {
		t.Error("the batch has fields that v0.3.0 rejects")
	}
}

func TestNewerWebhookFieldsStayOffTheWire(t *testing.T) {
	c, err := newCodec()
	if err != nil {
		t.Fatal(err)
	}
	b, err := c.encodeBatch([]store.Handed{{Job: new(job.Job), Webhook: job.Webhook{LastLocation: "/moved", FailedAt: 1}}})
	plain, _ := c.encodeBatch([]store.Handed{{Job: new(job.Job)}})
	if err != nil || !bytes.Equal(b, plain) {
		t.Errorf("the batch %q has a field that v0.4.0 rejects: %v", b, err)
	}
}
