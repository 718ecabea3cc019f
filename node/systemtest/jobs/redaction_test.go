package jobs_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestCredentialsReachTheTargetAndNothingElse(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		withSecrets := func(q *client.Submission) {
			q.URL += "?key=hunter2&page=2"
			q.WebhookURL += "?sig=hunter2"
			q.Headers = map[string]string{"X-Auth": "hunter2", "Referer": "https://app.test/?token=hunter2"}
		}
		served, unreachable := s.Submit(withSecrets), s.Submit(fixture.To("http://nowhere.test/"), retries(1), withSecrets)
		if j := s.Settled(served); !strings.HasSuffix(j.URL, "?key=[redacted]&page=2") {
			t.Errorf("the job shows the URL %s", j.URL)
		}
		s.Settled(unreachable)
		if r := s.Target.Requests()[0]; !strings.HasSuffix(r.Path, "?key=hunter2&page=2") || r.Header.Get("X-Auth") != "hunter2" {
			t.Errorf("the target got %s with %v", r.Path, r.Header)
		}

		shown := s.Node.Log()
		s.Send(http.MethodPost, "/pools/p/members", strings.NewReader(`{"member_id":"m","address":"http://m.test/?key=hunter2","capacity_rps":1}`), nil)
		for _, path := range []string{
			"/jobs", "/jobs/" + served, "/jobs/" + unreachable, "/jobs/" + unreachable + "/stream", "/targets", "/pools", "/health", "/metrics",
		} {
			_, _, body := s.Send(http.MethodGet, path, nil, nil)
			shown = append(shown, body)
		}
		for _, url := range []string{"ftp://a.test/?key=hunter2", "http://a.test/?key=hunter2&q=a b", "http://a:hunter2@a.test/?key=hunter2", "a.test/?key=hunter2@x"} {
			_, err := s.Node.Client().Submit(t.Context(), s.Submission(fixture.To(url)))
			if err == nil {
				t.Fatalf("%s was accepted", url)
			}
			shown = append(shown, err.Error())
		}
		for _, text := range shown {
			if strings.Contains(text, "hunter2") {
				t.Errorf("a credential is shown in %.500s", text)
			}
		}
	})
}
