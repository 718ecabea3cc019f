package jobs_test

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestKeyedCallIsReplayedWholeAfterARestartAndAnHour(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		body := `{"text":"` + fixture.Numbered(300_000) + `"}`
		s.Target.Reply(nodetest.Text(body))
		id := s.StartCountedCall("Idempotency-Key", "summary").WantBody(t, body).ID()
		s.Node.Stop()
		s.Node.Start()
		for _, wait := range []time.Duration{0, time.Hour} {
			time.Sleep(wait)
			repeat := s.StartCountedCall("Idempotency-Key", "summary").WantBody(t, body)
			if repeat.ID() != id || repeat.Header.Get("Idempotent-Replayed") != "true" {
				t.Errorf("after %v, the repeat has the headers %v", wait, repeat.Header)
			}
		}
		s.WantTargetRequests(1)
	}, fixture.Route(0))
}

func TestKeyedCallIsReplayedWholeAfterItsNodeHasLeft(t *testing.T) {
	fixture.RunPooled(t, func(t *testing.T, r *fixture.Cluster, owner *nodetest.Node) {
		body := fixture.Numbered(300_000)
		r.Target.Reply(nodetest.Text(body))
		r.StartCountedCall("Idempotency-Key", "summary").WantBody(t, body)
		r.Target.Reply(nodetest.Text("paid twice"))
		owner.Stop()
		time.Sleep(10 * time.Second)
		r.StartCountedCall("Idempotency-Key", "summary").WantBody(t, body)
	})
}

func TestRelayedResponseThatNoRepeatNeedsKeepsItsStart(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		body := fixture.Numbered(300_000)
		s.Target.Reply(nodetest.Text(body))
		s.StartCountedCall().WantBody(t, body)
		if got := s.CallWith(fixture.CallOf(s.Submission(fixture.NoWebhook))); got.Body != body {
			t.Errorf("the client got %d bytes", len(got.Body))
		}
		for _, id := range s.JobIDs() {
			if r := s.Ended(id).Result; len(r.Body) != 64<<10 || !r.BodyTruncated {
				t.Errorf("a result has %d bytes", len(r.Body))
			}
		}
	}, fixture.Route(0))
}

func TestProxyKeepsTheWholeResponseOfAClientThatHungUp(t *testing.T) {
	body := fixture.Numbered(2 << 20)
	repeat := func(s *fixture.Stage, call string) {
		s.T.Helper()
		time.Sleep(time.Minute)
		s.Node.Stop()
		s.Node.Start()
		var j client.Job
		if err := json.Unmarshal([]byte(s.CallWith(call).Body), &j); err != nil || j.Result.Body != body {
			s.T.Errorf("the repeat got %d of %d bytes, %v", len(j.Result.Body), len(body), err)
		}
		s.WantTargetRequests(1)
	}
	t.Run("before the response", func(t *testing.T) {
		fixture.Play(t, func(_ *testing.T, s *fixture.Stage) {
			s.Target.Reply(nodetest.Text(body).Late(time.Second))
			call := fixture.CallOf(s.Submission(fixture.NoWebhook))
			started := s.StartViaRequest(http.MethodPost, "/proxy", call)
			time.Sleep(500 * time.Millisecond)
			started.HangUp()
			repeat(s, call)
		})
	})
	t.Run("in the middle", func(t *testing.T) {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Reply(nodetest.Text(body))
			call := fixture.CallOf(s.Submission(fixture.NoWebhook))
			ctx, hangUp := context.WithCancel(t.Context())
			resp := post(t, ctx, s.Transport("caller.test"), s.Node.URL()+"/proxy", call)
			if _, err := io.CopyN(io.Discard, resp.Body, 100_000); err != nil {
				t.Fatal(err)
			}
			hangUp()
			_ = resp.Body.Close()
			repeat(s, call)
		})
	})
}
