package replication

import (
	"slices"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

func TestCopyKeepsTheWebhookHeaders(t *testing.T) {
	c, err := newCodec(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, headers := range [][]job.Header{nil, {{Name: "Authorization", Value: "secret"}}} {
		j := &job.Job{ID: job.ID{1}, Request: job.Request{WebhookHeaders: headers}}
		w, err := c.encode(OpPut, store.Handed{Job: j}, stamp{})
		if err != nil {
			t.Fatal(err)
		}
		got, err := c.decode(Row{ID: j.ID, Job: w.Job, State: w.State})
		if err != nil || !slices.Equal(got.Job.Request.WebhookHeaders, headers) {
			t.Errorf("the copy has the headers %v, want %v; error %v", got.Job.Request.WebhookHeaders, headers, err)
		}
	}
}
