package models_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// slowStream begins after about 10 s and takes a minute for slowBody.
var (
	slowBody   = "first" + strings.Repeat("0123456789", 60)
	slowStream = nodetest.Raw(streamHead + "258\r\n" + slowBody[5:] + "\r\n0\r\n\r\n").Trickle(100 * time.Millisecond)
)

// submitStreamed submits a job with stream_response.
func submitStreamed(s *fixture.Stage) string {
	s.T.Helper()
	_, answer := s.Post(`{"user_id": "ada", "idempotent_key": "k", "method": "GET", "url": "http://target.test/", "stream_response": true}`)
	var got struct {
		JobID string `json:"job_id"`
	}
	if err := json.Unmarshal([]byte(answer), &got); err != nil || got.JobID == "" {
		s.T.Fatal(answer)
	}
	return got.JobID
}

func longAttempts(c *node.Config) { c.Targets.Default.Timeout = time.Hour }

func checkResumeAtOffset(t *testing.T, s *fixture.Stage) {
	t.Helper()
	key := []string{"X-Api-Key", "one"}
	s.Target.Reply(slowStream)
	first := s.StartVia("Idempotency-Key", "k", key[0], key[1])
	time.Sleep(30 * time.Second)
	first.HangUp()
	got := len(first.Wait().Body)
	query := fmt.Sprintf("offset=%d&attempt=%s", got, first.Header.Get("X-Aqueduct-Attempt"))
	if got == 0 || got >= len(slowBody) || !strings.HasSuffix(query, "attempt=1") {
		t.Fatalf("the first connection gave %s", query)
	}
	rest, repeat := s.ReadResponse(first.ID(), query, key...), s.StartVia("Idempotency-Key", "k", key[0], key[1])
	s.ReadResponse(first.ID(), "", "X-Api-Key", "two").Want(t, 403, "API key")
	s.ReadResponse(first.ID(), "", "X-Aqueduct-Admin", "true").Want(t, 403, "API key")
	s.ReadResponse(first.ID(), "attempt=2", key...).Want(t, 409, "attempt")
	if h := rest.WantBody(t, slowBody[got:]).Header; h.Get("Content-Type") != "text/event-stream" || h.Get("X-Aqueduct-Upstream-Status") != "200" {
		t.Errorf("got %v", h)
	}
	repeat.WantBody(t, slowBody)
	s.ReadResponse(first.ID(), query, key...).WantBody(t, slowBody[got:])
	s.ReadResponse(first.ID(), "offset=605", key...).WantBody(t, "")
	s.ReadResponse(first.ID(), "offset=606", key...).Want(t, 416, "at most 605")
	s.ReadResponse(first.ID(), "offset=-1", key...).Want(t, 400, `offset must be`)
	s.WantTargetRequests(1)
}

func TestResponseResumesAtAnOffset(t *testing.T) {
	fixture.Play(t, checkResumeAtOffset, fixture.Route(0), longAttempts)
}

func TestResponseResumesThroughAnotherNode(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(slowStream.Late(time.Minute))
		first := r.StartVia("Idempotency-Key", "wait")
		time.Sleep(time.Second)
		first.HangUp()
		var ids []string
		for _, r.Node = range r.Nodes {
			ids = append(ids, r.JobIDs()...)
		}
		id := ids[0]
		var readers []*fixture.ViaCall
		for _, r.Node = range r.Nodes {
			readers = append(readers, r.ReadResponse(id, "offset=5"))
		}
		for _, c := range readers {
			c.WantBody(t, slowBody[5:])
		}
		r.Target.Reply(nodetest.Text("private"))
		id = r.StartVia("X-Api-Key", "one").ID()
		for _, r.Node = range r.Nodes {
			r.ReadResponse(id, "", "X-Api-Key", "one").WantBody(t, "private")
			r.ReadResponse(id, "", "X-Api-Key", "two", "X-Aqueduct-Admin", "true").Want(t, 403, "API key")
		}
	}, fixture.Route(0), longAttempts)
}

func TestAdminReadsTheResponseOfAnyRouteCall(t *testing.T) {
	const api, admin = "a-token-of-thirty-two-characters", "an-admin-token-of-that-same-size"
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("private"))
		id := s.StartVia("Authorization", "Bearer key", "X-Aqueduct-Token", api).ID()
		s.ReadResponse(id, "", "Authorization", "Bearer key").Want(t, 401, "")
		s.ReadResponse(id, "", "Authorization", "Bearer "+api, "X-Aqueduct-Admin", "true").Want(t, 403, "API key")
		s.ReadResponse(id, "", "Authorization", "Bearer key", "X-Aqueduct-Token", api).WantBody(t, "private")
		s.ReadResponse(id, "", "Authorization", "Bearer "+admin).WantBody(t, "private")
	}, fixture.Route(0), func(c *node.Config) { c.Auth.APITokens, c.Auth.AdminTokens = []string{api}, []string{admin} })
}

func TestResponseOffsetCountsDecodedBytes(t *testing.T) {
	for _, size := range []int{1000, 1 << 20} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			text := fixture.Numbered(size)
			var packed bytes.Buffer
			z := gzip.NewWriter(&packed)
			z.Write([]byte(text))
			z.Close()
			s.Target.Reply(nodetest.Text(packed.String()).With("Content-Encoding", "gzip"))
			id := s.StartVia("Idempotency-Key", "k", "Accept-Encoding", "gzip").WantBody(t, packed.String()).ID()
			if c := s.ReadResponse(id, "offset=700", "Accept-Encoding", "gzip").WantBody(t, text[700:]); c.Header["Content-Encoding"] != nil {
				t.Errorf("got %v", c.Header)
			}
			s.Target.Reply(nodetest.Text(packed.String()[:packed.Len()-4]).With("Content-Encoding", "gzip"))
			id = s.StartVia("Idempotency-Key", "truncated", "Accept-Encoding", "gzip").ID()
			s.ReadResponse(id, fmt.Sprint("offset=", size)).Want(t, 502, "cannot be decoded")
		}, fixture.Route(0))
	}
}

func TestLargeResponseIsKeptWithinTheSpoolsLimits(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		large := fixture.Numbered(400_000)
		s.Target.Reply(nodetest.Text(large))
		call := func(key string) *fixture.ViaCall { return s.StartVia("Idempotency-Key", key).Wait() }
		oldest := call("a").WantBody(t, large).ID()
		if c := call("a").WantBody(t, large); c.Header.Get("Idempotent-Replayed") != "true" {
			t.Errorf("got %v", c.Header)
		}
		call("b")
		newest := call("c").ID()
		s.ReadResponse(oldest, "").Want(t, 410, "no longer has")
		call("a").Want(t, 409, "AQUIFER_SPOOL")
		call("b").WantBody(t, large)

		s.Target.Reply(nodetest.Text(large + large))
		s.ReadResponse(call("too large").WantBody(t, large+large).ID(), "").Want(t, 410, "no longer has")
		s.ReadResponse(newest, "offset=70000").WantBody(t, large[70_000:])
		time.Sleep(time.Minute)
		s.ReadResponse(newest, "").Want(t, 410, "no longer has")
		if s.WantTargetRequests(4); s.Node.Gauge("aquifer_spool_bytes") != 0 {
			t.Error("the spool's file is still there")
		}
	}, fixture.Route(0), func(c *node.Config) {
		c.SpoolMaxBytes, c.SpoolResponseMaxBytes, c.SpoolTTLSeconds = 1<<20, 500_000, 60
		c.ResultMaxBytes = 64 << 10 // so that only the spool has a large response
	})
}

func TestCallWithoutASecondReaderUsesNoSpool(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		large := fixture.Numbered(400_000)
		s.Target.Reply(nodetest.Text(large))
		s.ReadResponse(s.StartVia().WantBody(t, large).ID(), "").Want(t, 410, "not kept")
		if s.Node.Gauge("aquifer_spool_bytes") != 0 {
			t.Error("the response was spooled")
		}
	}, fixture.Route(0))
}

func TestQueuedJobsResponseIsReadAsItArrives(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(503), nodetest.Raw(streamHead).Trickle(100*time.Millisecond), slowStream)
		id := submitStreamed(s)
		broken := s.ReadResponse(id, "").Wait()
		if broken.Body != "first" || broken.Err == nil || broken.Header.Get("X-Aqueduct-Attempt") != "2" {
			t.Errorf("got %q and %v, error %v", broken.Body, broken.Header, broken.Err)
		}
		s.ReadResponse(id, "offset=5&attempt=2").Want(t, 409, "obsolete")
		s.ReadResponse(id, "").WantBody(t, slowBody)
		s.ReadResponse(id, "offset=5&attempt=2").Want(t, 409, "obsolete")
		if j := s.Ended(id); j.Status != "completed" || len(j.Attempts) != 3 {
			t.Errorf("the job went %s", fixture.Story(j))
		}

		s.Target.Reply(nodetest.Text("done").Late(time.Minute))
		id = s.Submit()
		s.ReadResponse(id, "").Want(t, 409, "stream_response")
		s.Ended(id)
		s.ReadResponse(id, "").WantBody(t, "done")
		s.ReadResponse(strings.Repeat("0", 32), "").Want(t, 404, "not found")
	}, longAttempts)
}

func TestResponseOfAnEarlierProcessIsNotSpliced(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(slowStream)
		first := s.StartVia("Idempotency-Key", "k")
		time.Sleep(30 * time.Second)
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
		s.ReadResponse(first.ID(), "offset=10&attempt=1").Want(t, 409, "obsolete")
	}, fixture.Route(0), longAttempts)
}

func TestResponseThatBrokeOffIsReported(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Raw(streamHead).Trickle(100 * time.Millisecond))
		s.ReadResponse(s.StartVia("Idempotency-Key", "k").ID(), "offset=5&attempt=1").Want(t, 502, "without a whole response")
	}, fixture.Route(0))
}
