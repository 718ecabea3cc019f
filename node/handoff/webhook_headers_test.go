package handoff_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/handoff"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// withoutWebhookHeaders rejects a batch that has the test's webhook header, as a v0.3.0 node does.
type withoutWebhookHeaders struct{ *world }

func (w withoutWebhookHeaders) RoundTrip(r *http.Request) (*http.Response, error) {
	text, _ := io.ReadAll(r.Body)
	if r.Body = io.NopCloser(bytes.NewReader(text)); !bytes.Contains(text, []byte("X-Hook")) {
		return w.world.RoundTrip(r)
	}
	got := httptest.NewRecorder()
	http.Error(got, `{"error":"the batch cannot be read: cbor: found unknown field at map element index 7"}`, http.StatusBadRequest)
	return got.Result(), nil
}

func TestJobWithWebhookHeadersStaysAndDowngradesNoOtherJob(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		a, hooked, costly := w.nodes["a"], w.job("u"), w.job("u")
		hooked.Request.WebhookHeaders, costly.Request.Cost = []job.Header{{Name: "X-Hook", Value: "1"}}, 2.5
		for _, j := range []*job.Job{hooked, costly} {
			_, err := a.Insert(t.Context(), j, store.Default)
			a.ok(err)
		}
		a.start()
		a.giver.Transport = withoutWebhookHeaders{w}
		w.want(a.drain(time.Minute), handoff.Report{Handed: 1, Left: 1})
		got, err := w.nodes["b"].Get(t.Context(), costly.ID)
		a.ok(err)
		w.want(got.Job.Request.Cost, 2.5)
	})
}
