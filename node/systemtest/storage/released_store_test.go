package storage_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// testdata/released/README.md describes the store and how it was written.
func TestReleasedStoreOpensAndItsWorkRuns(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		time.Sleep(time.Minute) // past the last write to the store, before any retry is due
		s := &fixture.Stage{Fleet: f, T: t, Target: f.Target("target.test"), Receiver: f.Receiver("receiver.test"), Node: f.NewNode("one")}
		paused, busy, away := f.Target("paused.test"), f.Target("busy.test"), f.Receiver("away.test")
		if ok, err := vfs.Clone(vfs.Default, s.Node.Disk.FS(), "testdata/released/store", "/data/aquifer.db"); !ok || err != nil {
			t.Fatalf("copy the store: found %v, error %v", ok, err)
		}
		s.Node.Start()
		time.Sleep(time.Minute)

		ids := map[string]string{}
		for key, want := range map[string]struct{ url, story, body string }{
			"completed":   {s.Target.URL("/work"), "completed 200: 200; delivered after 1", "response completed"},
			"failed":      {s.Target.URL("/work"), "failed 500: 500; delivered after 1", "response failed"},
			"undelivered": {s.Target.URL("/work"), "completed 200: 200; pending after 1", "response undelivered"},
			"queued":      {paused.URL("/work"), "queued; none", ""},
			"retrying":    {busy.URL("/work"), "queued: 503; none", ""},
		} {
			receipt, err := s.Node.Client().Submit(t.Context(), s.Submission(fixture.To(want.url), func(sub *client.Submission) {
				sub.IdempotentKey, sub.Body, sub.Headers = key, []byte("request "+key), map[string]string{"X-Key": key}
			}))
			if err != nil || !receipt.Duplicate || receipt.PayloadMismatch {
				t.Fatalf("%s submitted again: %+v, %v", key, receipt, err)
			}
			ids[key] = receipt.JobID
			j := s.Get(receipt.JobID)
			fixture.WantStory(t, j, want.story)
			if j.URL != want.url || j.Result != nil && j.Result.Body != want.body {
				t.Errorf("%s has URL %s and result %+v", key, j.URL, j.Result)
			}
		}
		shown := s.Targets("/targets/paused.test")[0]
		if shown.State != "paused" || shown.Backlog != 1 || shown.RPS.Effective != 7 || shown.MaxConcurrent.Effective != 3 {
			t.Errorf("the target with the override is shown as %+v", shown)
		}
		if n := len(paused.Requests()) + len(busy.Requests()) + len(away.Requests()); n != 0 {
			t.Errorf("%d requests were sent before they were due", n)
		}

		s.Override(http.MethodPost, "/targets/paused.test/resume", "")
		fixture.WantStory(t, s.Settled(ids["queued"]), "completed 200: 200; delivered after 1")
		fixture.WantStory(t, s.Settled(ids["retrying"]), "completed 200: 503 200; delivered after 1")
		fixture.WantStory(t, s.Settled(ids["undelivered"]), "completed 200: 200; delivered after 2")
		for key, target := range map[string]*nodetest.Server{"queued": paused, "retrying": busy} {
			if got := target.Requests(); len(got) != 1 || string(got[0].Body) != "request "+key || got[0].Header.Get("X-Key") != key {
				t.Errorf("the target of %s received %+v", key, got)
			}
		}
		if got := away.Of(ids["undelivered"]); len(got) != 1 || got[0].Message.Body != "response undelivered" {
			t.Errorf("the pending webhook arrived as %+v", got)
		}
		if calls, webhooks := len(s.Target.Requests()), len(s.Receiver.Requests()); calls != 0 || webhooks != 2 {
			t.Errorf("finished work ran again: %d calls and %d webhooks, want 0 and 2", calls, webhooks)
		}
	})
}
