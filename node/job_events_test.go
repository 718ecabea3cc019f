package node_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestOnJobEventReportsEachStepEvenIfItPanics(t *testing.T) {
	events := make(chan node.JobEvent, 16)
	n := newEmbedded(t, node.DefaultConfig(), node.Deps{OnJobEvent: func(e node.JobEvent) {
		events <- e
		panic("a bug of the embedding program")
	}})
	run(t, n)
	good := newTarget(t)
	bad := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) }))
	defer bad.Close()
	for url, want := range map[string][]string{
		good.URL: {"queued 0 0", "dispatched 1 0", "completed 1 200", "webhook_delivered 1 200"},
		bad.URL:  {"queued 0 0", "dispatched 1 0", "failed 1 500", "webhook_failed 1 500"},
	} {
		receipt, err := n.Client().Submit(t.Context(), client.Submission{
			UserID: "ada", IdempotentKey: url, Method: http.MethodGet, URL: url, WebhookURL: url, MaxRetries: new(0), WebhookMaxRetries: new(0),
		})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for range want {
			e := <-events
			if e.JobID != receipt.JobID || e.UserID != "ada" || e.Target != url {
				t.Errorf("%+v does not describe job %s", e, receipt.JobID)
			}
			got = append(got, fmt.Sprintf("%s %d %d", e.Kind, e.Attempt, e.Status))
		}
		if !slices.Equal(got, want) {
			t.Errorf("got the events %q, want %q", got, want)
		}
	}
}

func TestKeyOfCancelledJobGetsAWarning(t *testing.T) {
	n := newEmbedded(t, node.DefaultConfig(), node.Deps{})
	run(t, n)
	submission := fmt.Sprintf(`{"user_id":"u","idempotent_key":"k","method":"GET","url":%q`, newTarget(t).URL)
	warned := func(path, rest string) (id string, _ bool) {
		w := httptest.NewRecorder()
		n.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, strings.NewReader(submission+rest)))
		inBody, inHeader := strings.Contains(w.Body.String(), "was cancelled"), strings.Contains(w.Header().Get("X-Aqueduct-Warning"), "was cancelled")
		if inBody != inHeader {
			t.Errorf("%s: the body %s does not match the header %v", path, w.Body, w.Header())
		}
		return strings.Split(w.Body.String(), `"`)[3], inBody
	}
	const delayed = `,"delay_ms":3600000}`
	warned("/jobs", delayed)
	id, early := warned("/jobs", delayed)
	if _, err := n.Client().Cancel(t.Context(), id); err != nil || early {
		t.Fatalf("Cancel returned %v; warned before it: %v", err, early)
	}
	for _, path := range []string{"/jobs", "/proxy"} {
		if _, ok := warned(path, "}"); !ok {
			t.Errorf("%s has no warning", path)
		}
	}
}
