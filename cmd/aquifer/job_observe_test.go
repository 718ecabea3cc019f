package main

import (
	"net/http"
	"strings"
	"testing"
)

func TestSubmitWithWaitObservesOrSaysThatItReplacesTheWebhook(t *testing.T) {
	for _, flag := range []string{"--observe", "--observe=false"} {
		observed := make(chan bool, 1)
		got := against(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				answer(201, `{"job_id":"`+someID+`","status":"queued"}`)(w, r)
				return
			}
			observed <- r.URL.Query().Has("observe")
			answer(200, "id: 2\nevent: completed\ndata: {}\n\n", "Content-Type", "text/event-stream", "X-Aqueduct-Observe", "true")(w, r)
		}, "", "job", "submit", "--url", "http://a/", "--webhook", "http://b/", "--wait", flag)
		if got.code != exitDone {
			t.Fatalf("%s: %+v", flag, got)
		}
		want := flag == "--observe"
		if observes, warns := <-observed, strings.Contains(got.stderr, "replaces the job's webhook"); observes != want || warns == want {
			t.Errorf("%s: observes %v, and printed %q", flag, observes, got.stderr)
		}
	}
}
