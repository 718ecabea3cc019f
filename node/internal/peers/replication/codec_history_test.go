package replication

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

func TestCopyAndItsKeyLastOnlyForTheMinimumRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := newCodec(nil)
		if err != nil {
			t.Fatal(err)
		}
		now := time.Now().UnixMilli()
		h := store.Handed{Job: &job.Job{ID: job.ID{1}}}
		h.State = job.State{Status: job.Completed, HistoryFrom: now + 1000, KeyUntil: now + 5000, ExpiresAt: now + 9000}
		w, _ := c.encode(OpPut, h, stamp{})
		if w.Keep != 1000 || w.Key == "" {
			t.Errorf("the copy is kept for %d ms with the key %q", w.Keep, w.Key)
		}
		got, err := c.decode(Row{ID: h.Job.ID, Job: w.Job, State: w.State})
		if err != nil || !reflect.DeepEqual(got.State, h.State) {
			t.Errorf("a takeover gets %+v, %v", got.State, err)
		}
		var released progress
		if err := c.unmarshal(h.Job.ID, "state", w.State, &released); err != nil || released.State.ExpiresAt != now+1000 {
			t.Errorf("v0.12.0 would hold the key for %d ms: %v", released.State.ExpiresAt-now, err)
		}

		time.Sleep(2 * time.Second)
		h.State.KeyLapsed = true
		h.Webhook.State = job.WebhookPending
		if w, _ = c.encode(OpPut, h, stamp{}); w.Keep != KeepDelivering || w.Key != "" {
			t.Errorf("a late redelivery is kept for %d ms with the key %q", w.Keep, w.Key)
		}
	})
}
