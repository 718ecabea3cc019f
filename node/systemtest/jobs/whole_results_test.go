package jobs_test

import (
	"encoding/base64"
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/api/agentrpc"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// incompressible returns text that takes about its size in a store.
func incompressible(size int) string {
	raw := make([]byte, size/4*3)
	_, _ = rand.NewChaCha8([32]byte{}).Read(raw)
	return base64.StdEncoding.EncodeToString(raw)
}

// wantWhole checks every way to read the result of a finished job.
func wantWhole(s *fixture.Stage, id, body string) {
	s.T.Helper()
	j := s.Get(id)
	want, encoding := job.Text([]byte(body), false)
	if r := j.Result; r.Body != want || r.BodyEncoding != encoding || r.BodyTruncated {
		s.T.Errorf("the job has %d of %d bytes, truncated: %v", len(r.Body), len(want), r.BodyTruncated)
	}
	var keyed job.Shown
	_, _, text := s.Send(http.MethodGet, "/results?user_id="+j.UserID+"&idempotent_key="+j.IdempotentKey, nil, nil)
	if err := json.Unmarshal([]byte(text), &keyed); err != nil || keyed != (job.Shown{Body: want, BodyEncoding: encoding}) {
		s.T.Errorf("GET /results has %d of %d bytes, %v", len(keyed.Body), len(want), err)
	}
	if status, text := s.Ask(http.MethodGet, "/jobs/"+id+"/response?offset=5", ""); status != 200 || text != body[5:] {
		s.T.Errorf("GET /jobs/{id}/response has status %d and %d of %d bytes", status, len(text), len(body)-5)
	}
	stream := s.Open(id)
	defer stream.Close()
	if events := stream.Rest(); string(events[len(events)-1].Bytes(s.T)) != body {
		s.T.Error("a late stream lacks the whole body")
	}
}

func TestResultIsKeptWhole(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		bodies := make(map[string]string)
		for _, body := range []string{
			strings.Repeat("a", 64<<10+1),
			strings.Repeat("é\"<€\x00😀", 60_000),
			strings.Repeat("a", 300_000) + "\xe2\x82", // only its end is no text
		} {
			s.Target.Reply(nodetest.Text(body))
			id := s.Settled(s.Submit()).JobID
			if got := s.Receiver.Of(id)[0].Message.Bytes(); string(got) != body {
				t.Errorf("the webhook has %d of %d bytes, or others", len(got), len(body))
			}
			bodies[id] = body
			bodies[s.Ended(s.Submit(fixture.NoWebhook)).JobID] = body
		}
		s.Node.Stop()
		s.Node.Start()
		for id, body := range bodies {
			wantWhole(s, id, body)
			j, err := s.Node.Client().Peek(t.Context(), id)
			if err != nil || !j.Result.BodyTruncated || len(j.Result.Body) > 64<<10 {
				t.Errorf("Peek returned more than the start, or %v", err)
			}
		}
	})
}

// The clients of MCP and A2A drop their connection at a message that is too large.
func TestAgentGetsAWholeResultOnlyIfItFits(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for size, want := range map[int]int{512 << 10: 512 << 10, 2 << 20: 64 << 10} {
			s.Target.Reply(nodetest.Text(incompressible(size)))
			id := s.Ended(s.Submit(fixture.NoWebhook)).JobID
			j, err := agentrpc.Get(t.Context(), s.Node.Client(), id, agentrpc.MaxEventBytes)
			if err != nil || len(j.Result.Body) != want || j.Result.BodyTruncated != (want < size) {
				t.Errorf("a read has %d of %d bytes, %v", len(j.Result.Body), size, err)
			}
			o, err := agentrpc.Wait(t.Context(), s.Node.Client(), id, agentrpc.MaxEventBytes, func(any) {})
			if err != nil || len(*o.Body) != want || o.BodyTruncated != (want < size) {
				t.Errorf("a wait has %d of %d bytes, %v", len(*o.Body), size, err)
			}
		}
	})
}

func TestSettingsCutAResult(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text(strings.Repeat("€", 60_000)), nodetest.Text(strings.Repeat("€", 100_000)))
		if r := s.Settled(s.Submit()).Result; len(r.Body) != 180_000 || r.BodyTruncated {
			t.Errorf("a result within the limit has %d bytes", len(r.Body))
		}
		var keyed job.Shown
		if s.GetJSON("/results?user_id=user&idempotent_key=key-1", &keyed); len(keyed.Body) != 99_999 || !keyed.BodyTruncated {
			t.Errorf("GET /results has %d bytes", len(keyed.Body))
		}
		j := s.Settled(s.Submit())
		if r := j.Result; j.Status != job.Completed || len(r.Body) != 199_998 || !r.BodyTruncated {
			t.Errorf("the job is %s with %d bytes", j.Status, len(r.Body))
		}
		if got := s.Receiver.Of(j.JobID); len(got[0].Message.Body) != 300_000 {
			t.Errorf("the webhook has %d bytes", len(got[0].Message.Body))
		}
	}, func(c *node.Config) { c.ResultMaxBytes, c.Remote.ResultMaxBytes = 200_000, 100_000 })
}

func TestWholeResultIsForwardedAndHandedOff(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		body := incompressible(2 << 20)
		r.Target.Reply(nodetest.Text(body))
		r.Node = r.Nodes[1]
		polled := r.Ended(r.Submit(fixture.User(tenant), fixture.NoWebhook)).JobID
		delivered := r.Settled(r.Submit(fixture.User(tenant))).JobID
		wantWhole(r.Stage, polled, body)
		r.Receiver.Reply(nodetest.Status(http.StatusServiceUnavailable))
		pending := r.Ended(r.Submit(fixture.User(tenant))).JobID
		r.Nodes[0].Stop()
		r.Receiver.Reply(nodetest.Status(http.StatusOK))
		r.Settled(pending)
		for _, id := range []string{polled, delivered, pending} {
			wantWhole(r.Stage, id, body)
		}
	})
}

func TestDeliveredResultsAreCutBeforeAJobIsRejected(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		body := incompressible(1 << 20)
		s.Target.Reply(nodetest.Text(body))
		polled := s.Ended(s.Submit(fixture.NoWebhook)).JobID
		var delivered []string
		for range 40 {
			delivered = append(delivered, s.Settled(s.Submit()).JobID) // Submit fails the test at a rejection
			time.Sleep(time.Second)
		}
		if r := s.Get(delivered[0]).Result; r.Body != body[:64<<10] || !r.BodyTruncated {
			t.Errorf("the oldest delivered result has %d bytes", len(r.Body))
		}
		wantWhole(s, delivered[len(delivered)-1], body)
		wantWhole(s, polled, body)
	}, func(c *node.Config) { c.DBMaxBytes = 24 << 20 })
}

func TestJobsWaitWhileUndeliveredResultsFillTheDisk(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s := &fixture.Stage{Fleet: f, T: t, Target: f.Target("target.test"), Receiver: f.Receiver("receiver.test")}
		s.Node = f.NewNode("one", func(c *node.Config) { c.DBMaxBytes = 0 }) // a limit would stop the user first
		s.Node.Disk.Resize(48 << 20)
		s.Node.Start()
		body := incompressible(512 << 10)
		s.Target.Reply(nodetest.Text(body))
		s.Receiver.Reply(nodetest.Status(http.StatusServiceUnavailable).With("Retry-After", "60"))
		var ids []string
		for range 100 {
			ids = append(ids, s.Submit(func(sub *client.Submission) { sub.WebhookMaxRetries = new(-1) }))
		}
		time.Sleep(55 * time.Second)
		if status, _ := s.Ask(http.MethodGet, "/ready", ""); s.Calls() == len(ids) || status != http.StatusServiceUnavailable {
			t.Errorf("%d jobs have started, and /ready has status %d", s.Calls(), status)
		}
		last := ids[len(ids)-1]
		if reason := s.Get(last).Progress.WaitReason; reason != "disk_space" {
			t.Errorf("a queued job waits for %q", reason)
		}
		var whole atomic.Int64
		s.Receiver.Answer(func(r nodetest.Request) nodetest.Reply {
			if strings.Contains(string(r.Body), body) {
				whole.Add(1)
			}
			return nodetest.Status(http.StatusOK)
		})
		s.Until(10*time.Minute, "all delivered", func() bool { return whole.Load() == int64(len(ids)) })
		if s.Calls() != len(ids) {
			t.Errorf("%d requests for %d jobs", s.Calls(), len(ids))
		}
	})
}

func TestResultWithoutRoomFailsItsJobWhichIsNotRunAgain(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text(incompressible(8 << 20)).Late(time.Second))
		sub := s.Submission()
		first, err := s.Node.Client().Submit(t.Context(), sub)
		if err != nil {
			t.Fatal(err)
		}
		s.Node.Disk.Resize(s.Node.Disk.Used() + 12<<20)
		j := s.Settled(first.JobID)
		if j.Status != job.Failed || j.Reason != job.ReasonResultLost || j.Result.ResponseStatus != 200 || !j.Result.BodyTruncated {
			t.Fatalf("the job is %s (%s)", j.Status, j.Reason)
		}
		s.Node.Disk.Resize(1 << 30)
		time.Sleep(time.Second)
		if again, err := s.Node.Client().Submit(t.Context(), sub); err != nil || again.JobID != first.JobID {
			t.Errorf("the key has gone to %+v, %v", again, err)
		}
		if status, text := s.Ask(http.MethodPost, "/jobs/redrive?user_id=user", ""); status != 200 || !strings.Contains(text, `"redriven":[]`) {
			t.Errorf("a redrive got %d %s", status, text)
		}
		s.Target.Reply(nodetest.Text("short"))
		if _, text := s.Ask(http.MethodPost, "/jobs/redrive?reason=result_lost", ""); !strings.Contains(text, first.JobID) {
			t.Errorf("a redrive that names the reason got %s", text)
		}
	})
}

func TestJobsWaitOnceAResultHasNotFit(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		body := incompressible(1 << 20)
		s.Target.Reply(nodetest.Text(body).Late(time.Second))
		s.Submit(fixture.NoWebhook)
		second := s.Submit(fixture.NoWebhook, fixture.DelayedBy(10*time.Second))
		s.Node.MayFail = true                          // compactions lack space
		s.Node.Disk.Resize(s.Node.Disk.Used() + 2<<20) // as if another program had filled it
		time.Sleep(5 * time.Minute)
		if s.Calls() != 1 {
			t.Errorf("%d jobs have started", s.Calls())
		}
		s.Node.Disk.Resize(1 << 30)
		wantWhole(s, s.Ended(second).JobID, body)
		if reason := s.Get(second).Progress.WaitReason; reason != "disk_space" {
			t.Errorf("the job has waited for %q", reason)
		}
	})
}

// Results of this size make Pebble begin a compaction that the free space cannot hold.
func TestFullDiskRecoversOnceResultsAreDelivered(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s := &fixture.Stage{Fleet: f, T: t, Target: f.Target("target.test"), Receiver: f.Receiver("receiver.test")}
		s.Node = f.NewNode("one", fixture.Takes(200, 4))
		s.Node.MayFail = true // compactions lack space
		s.Node.Disk.Resize(150 << 20)
		s.Node.Start()
		s.Target.Reply(nodetest.Text(incompressible(1_000_000)))
		s.Receiver.Reply(nodetest.Status(http.StatusServiceUnavailable).With("Retry-After", "60"))
		for range 170 {
			s.Submit(fixture.DelayedBy(5*time.Second), func(sub *client.Submission) { sub.WebhookMaxRetries = new(-1) })
		}
		time.Sleep(55 * time.Second)
		s.Receiver.Reply(nodetest.Status(http.StatusOK))
		s.Until(5*time.Minute, "all started", func() bool { return s.Calls() == 170 })
	})
}
