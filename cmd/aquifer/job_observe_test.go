package main

import (
	"net/http"
	"strings"
	"testing"
)

func TestCommandsLeaveTheWebhookAlone(t *testing.T) {
	for _, command := range []string{
		"job submit --url http://a/ --webhook http://b/ --wait", "job watch " + someID,
	} {
		observed := make(chan bool, 1)
		got := against(t, func(w http.ResponseWriter, r *http.Request) {
			if !strings.HasSuffix(r.URL.Path, "/stream") {
				answer(201, `{"job_id":"`+someID+`","status":"queued"}`)(w, r)
				return
			}
			observed <- r.URL.Query().Get("observe") == "true"
			answer(200, "id: 2\nevent: completed\ndata: {}\n\n", "Content-Type", "text/event-stream", "X-Aqueduct-Observe", "true")(w, r)
		}, "", strings.Fields(command)...)
		if got.code != exitDone || !<-observed {
			t.Errorf("%s does not observe: %+v", command, got)
		}
	}
}
