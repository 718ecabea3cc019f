package undelivered

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestWebhookThatAnOperatorHasDroppedGetsNoEntry(t *testing.T) {
	var l Log
	j := &job.Job{Request: job.Request{WebhookURL: "https://hooks.test/"}}
	l.Settled(j, job.Webhook{State: job.WebhookFailed, LastError: job.Cancelled})
	l.Settled(j, job.Webhook{State: job.WebhookRejected, LastStatus: 401})
	if got := l.all(); len(got) != 1 || got[0].State != job.WebhookRejected || got[0].Receiver != "hooks.test" {
		t.Errorf("got %+v", got)
	}
}
