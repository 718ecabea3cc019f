package jobs_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// A slow receiver has one request in flight for as long as it takes to respond.
func TestSlowReceiverGetsOneRequest(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(nodetest.Status(200).Late(45*time.Second), nodetest.Status(200))
		id := s.Submit()
		j := s.Settled(id)
		fixture.WantStory(t, j, "completed 200: 200; delivered after 1")
		if d := s.Receiver.Of(id); len(d) != 1 || s.Receiver.MostOpen() != 1 {
			t.Errorf("%d deliveries, %d at a time", len(d), s.Receiver.MostOpen())
		}
	})
}

// The node crashes after the receiver accepted the webhook and before that is recorded. The job's outcome is already on disk, so
// the next process resends the same bytes with the same ID.
func TestCrashBeforeRecordingRepeatsTheWebhook(t *testing.T) {
	for _, by := range []nodetest.Death{nodetest.ProcessDeath, nodetest.PowerCut} {
		t.Run(by.String(), func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(nodetest.Text("result \xff").Late(time.Second)) // so that the client gets its response first
				s.Receiver.Answer(func(r nodetest.Request) nodetest.Reply {
					if r.N == 1 {
						<-time.After(10 * time.Millisecond)
						s.Node.Kill(by)
					}
					return nodetest.Status(200)
				})
				id := s.Submit()
				s.Until(time.Minute, "killed", func() bool { return !s.Node.Running() })
				<-time.After(time.Minute)
				s.Node.Start()
				fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 1")
				d := s.Receiver.Of(id)
				if len(d) != 2 || d[0].ID != d[1].ID || d[0].ID == "" || string(d[0].Body) != string(d[1].Body) {
					t.Errorf("deliveries %+v", d)
				}
				if n := len(s.Target.Requests()); n != 1 {
					t.Errorf("the target saw %d requests", n)
				}
			})
		})
	}
}

// The power fails as soon as the receiver has the result. If the job's outcome was not yet on disk, the job runs again, and its
// webhook has the same ID.
func TestPowerCutMayRerunAFinishedJob(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("result").Late(time.Second)) // so that the client gets its response first
		s.Receiver.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.N == 1 {
				s.Node.Kill(nodetest.PowerCut)
			}
			return nodetest.Status(200)
		})
		id := s.Submit()
		s.Until(time.Minute, "killed", func() bool { return !s.Node.Running() })
		s.Node.Start()
		j := s.Settled(id)
		if d := s.Receiver.Of(id); j.Status != job.Completed || len(d) != 2 || d[0].ID != d[1].ID {
			t.Errorf("%s, deliveries %+v", j.Status, d)
		}
		if n := len(s.Target.Requests()); n != 2 {
			t.Errorf("the target saw %d requests", n)
		}
	})
}

// The receiver's response decides whether and when the webhook is retried.
func TestReceiverResponseDecidesTheRetry(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(
			nodetest.Status(404), nodetest.Status(408), nodetest.Status(425), nodetest.Status(429).With("Retry-After", "90"), nodetest.Status(410),
		)
		id := s.Submit()
		j := s.Settled(id)
		fixture.WantStory(t, j, "completed 200: 200; rejected after 5")
		d := s.Receiver.Of(id)
		if len(d) != 5 || j.Webhook.LastStatus != 410 {
			t.Fatalf("%d deliveries, webhook %+v", len(d), j.Webhook)
		}
		for i, least := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 90 * time.Second} {
			wait := d[i+1].At.Sub(d[i].At)
			if wait < least || wait > least*11/10+time.Second {
				t.Errorf("delivery %d came %v after the one before, want %v", i+2, wait, least)
			}
			if d[i].ID != d[i+1].ID || string(d[i].Body) != string(d[i+1].Body) {
				t.Errorf("delivery %d differs from the one before", i+2)
			}
		}
	})
}

// A failed webhook can be redriven with the complete body.
func TestExhaustedWebhookCanBeRedriven(t *testing.T) {
	for name, c := range map[string]struct {
		reply nodetest.Reply
		want  string
	}{
		"exhausted": {nodetest.Status(503), "completed 200: 200; failed after 11"},
		"rejected":  {nodetest.Status(410), "completed 200: 200; rejected after 1"},
		"silent":    {nodetest.Reset(), "completed 200: 200; failed after 11"},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				body := strings.Repeat("r", 100_000) // larger than the retained part of a result
				s.Target.Reply(nodetest.Text(body))
				s.Receiver.Reply(c.reply)
				id := s.Submit()
				fixture.WantStory(t, s.Settled(id), c.want)
				tried := s.Receiver.Requests()

				s.Receiver.Reply(nodetest.Status(204))
				if err := s.Node.Client().RedriveWebhook(t.Context(), id); err != nil {
					t.Fatal(err)
				}
				fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 1")
				all := s.Receiver.Deliveries()
				last := all[len(all)-1]
				if len(all) != len(tried)+1 || last.ID != all[0].ID || string(last.Message.Bytes()) != body {
					t.Errorf("%d deliveries after %d, the last with %d bytes", len(all), len(tried), len(last.Message.Bytes()))
				}
				if n := len(s.Target.Requests()); n != 1 {
					t.Errorf("the target saw %d requests", n)
				}
			})
		})
	}
}

// Redriving a webhook in flight is a conflict, and redriving that of an unknown job is not found.
func TestRedriveOfADelivery(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(nodetest.Status(204).Late(5 * time.Second))
		id := s.Submit()
		<-time.After(time.Second)
		if err := s.Node.Client().RedriveWebhook(t.Context(), id); !fault.Is(err, fault.Conflict) {
			t.Errorf("redrive of a delivery in flight: %v", err)
		}
		s.Settled(id)
		const nobody = "00000000000000000000000000000000"
		if err := s.Node.Client().RedriveWebhook(t.Context(), nobody); !fault.Is(err, fault.NotFound) {
			t.Errorf("redrive for an unknown job: %v", err)
		}
	})
}

// The webhook of a failed job contains the reason.
func TestWebhookReportsAFailure(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(500).Body("broken"))
		failed := s.Submit(retries(0))
		s.Settled(failed)
		s.Target.Reply(nodetest.Text("late").Late(time.Hour))
		s.Submit(fixture.Timeout(0))
		<-time.After(time.Second)
		late := s.Submit(func(sub *client.Submission) { sub.ExecuteBefore = time.Now().Add(time.Minute).UnixMilli() })
		j := s.Settled(late)
		fixture.WantStory(t, j, "failed 0; delivered after 1")
		if d := s.Receiver.Of(failed)[0].Message; d.Status != job.Failed || d.ResponseStatus != 500 || d.Reason != "upstream returned 500" || d.Body != "broken" {
			t.Errorf("delivered %+v", d)
		}
		d := s.Receiver.Of(late)[0]
		if d.Message.Reason != "execution_deadline_exceeded" || j.Reason != d.Message.Reason {
			t.Errorf("delivered %+v", d.Message)
		}
		if at := d.At.Sub(time.UnixMilli(j.ExecuteBefore)); at < 0 || at > time.Second {
			t.Errorf("delivered %v after the deadline", at)
		}
		if n := len(s.Target.Requests()); n != 2 {
			t.Errorf("the target saw %d requests", n)
		}
	})
}
