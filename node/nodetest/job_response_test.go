package nodetest_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// slowStream begins after about 10 s and takes a minute for slowBody.
var (
	slowBody   = "first" + strings.Repeat("0123456789", 60)
	slowStream = nodetest.Raw(streamHead + "258\r\n" + slowBody[5:] + "\r\n0\r\n\r\n").Trickle(100 * time.Millisecond)
)

// numbered returns text in which no part repeats.
func numbered(size int) string {
	var b strings.Builder
	for i := 0; b.Len() < size; i++ {
		fmt.Fprint(&b, i, " ")
	}
	return b.String()[:size]
}

func (s *stage) readResponse(id, query string, headers ...string) *viaCall {
	return s.startViaRequest(http.MethodGet, "/jobs/"+id+"/response?"+query, "", headers...)
}

func (c *viaCall) wantBody(t *testing.T, body string) *viaCall {
	t.Helper()
	if c.want(t, 200, body); len(c.body) != len(body) {
		t.Errorf("got %d bytes, want %d", len(c.body), len(body))
	}
	return c
}

// submitStreamed submits a job with stream_response.
func (s *stage) submitStreamed() string {
	s.t.Helper()
	_, answer := s.post(`{"user_id": "ada", "idempotent_key": "k", "method": "GET", "url": "http://target.test/", "stream_response": true}`)
	var got struct {
		JobID string `json:"job_id"`
	}
	if err := json.Unmarshal([]byte(answer), &got); err != nil || got.JobID == "" {
		s.t.Fatal(answer)
	}
	return got.JobID
}

func longAttempts(c *node.Config) { c.Targets.Default.Timeout = time.Hour }

func checkResumeAtOffset(t *testing.T, s *stage) {
	t.Helper()
	key := []string{"X-Api-Key", "one"}
	s.target.Reply(slowStream)
	first := s.startVia("Idempotency-Key", "k", key[0], key[1])
	time.Sleep(30 * time.Second)
	first.hangUp()
	got := len(first.wait().body)
	query := fmt.Sprintf("offset=%d&attempt=%s", got, first.header.Get("X-Aqueduct-Attempt"))
	if got == 0 || got >= len(slowBody) || !strings.HasSuffix(query, "attempt=1") {
		t.Fatalf("the first connection gave %s", query)
	}
	rest, repeat := s.readResponse(first.id(), query, key...), s.startVia("Idempotency-Key", "k", key[0], key[1])
	s.readResponse(first.id(), "", "X-Api-Key", "two").want(t, 403, "API key")
	s.readResponse(first.id(), "", "X-Aqueduct-Admin", "true").want(t, 403, "API key")
	s.readResponse(first.id(), "attempt=2", key...).want(t, 409, "attempt")
	if h := rest.wantBody(t, slowBody[got:]).header; h.Get("Content-Type") != "text/event-stream" || h.Get("X-Aqueduct-Upstream-Status") != "200" {
		t.Errorf("got %v", h)
	}
	repeat.wantBody(t, slowBody)
	s.readResponse(first.id(), query, key...).wantBody(t, slowBody[got:])
	s.readResponse(first.id(), "offset=605", key...).wantBody(t, "")
	s.readResponse(first.id(), "offset=606", key...).want(t, 416, "at most 605")
	s.readResponse(first.id(), "offset=-1", key...).want(t, 400, `offset must be`)
	s.wantTargetRequests(1)
}

func TestResponseResumesAtAnOffset(t *testing.T) {
	play(t, checkResumeAtOffset, route(0), longAttempts)
}

func TestResponseResumesThroughAnotherNode(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		r.target.Reply(slowStream.Late(time.Minute))
		first := r.startVia("Idempotency-Key", "wait")
		time.Sleep(time.Second)
		first.hangUp()
		var ids []string
		for _, r.node = range r.nodes {
			ids = append(ids, r.jobIDs()...)
		}
		id := ids[0]
		var readers []*viaCall
		for _, r.node = range r.nodes {
			readers = append(readers, r.readResponse(id, "offset=5"))
		}
		for _, c := range readers {
			c.wantBody(t, slowBody[5:])
		}
		r.target.Reply(nodetest.Text("private"))
		id = r.startVia("X-Api-Key", "one").id()
		for _, r.node = range r.nodes {
			r.readResponse(id, "", "X-Api-Key", "one").wantBody(t, "private")
			r.readResponse(id, "", "X-Api-Key", "two", "X-Aqueduct-Admin", "true").want(t, 403, "API key")
		}
	}, route(0), longAttempts)
}

func TestAdminReadsTheResponseOfAnyRouteCall(t *testing.T) {
	const api, admin = "a-token-of-thirty-two-characters", "an-admin-token-of-that-same-size"
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text("private"))
		id := s.startVia("Authorization", "Bearer key", "X-Aqueduct-Token", api).id()
		s.readResponse(id, "", "Authorization", "Bearer key").want(t, 401, "")
		s.readResponse(id, "", "Authorization", "Bearer "+api, "X-Aqueduct-Admin", "true").want(t, 403, "API key")
		s.readResponse(id, "", "Authorization", "Bearer key", "X-Aqueduct-Token", api).wantBody(t, "private")
		s.readResponse(id, "", "Authorization", "Bearer "+admin).wantBody(t, "private")
	}, route(0), func(c *node.Config) { c.Auth.APITokens, c.Auth.AdminTokens = []string{api}, []string{admin} })
}

func TestResponseOffsetCountsDecodedBytes(t *testing.T) {
	for _, size := range []int{1000, 1 << 20} {
		play(t, func(t *testing.T, s *stage) {
			text := numbered(size)
			var packed bytes.Buffer
			z := gzip.NewWriter(&packed)
			z.Write([]byte(text))
			z.Close()
			s.target.Reply(nodetest.Text(packed.String()).With("Content-Encoding", "gzip"))
			id := s.startVia("Idempotency-Key", "k", "Accept-Encoding", "gzip").wantBody(t, packed.String()).id()
			if c := s.readResponse(id, "offset=700", "Accept-Encoding", "gzip").wantBody(t, text[700:]); c.header["Content-Encoding"] != nil {
				t.Errorf("got %v", c.header)
			}
			s.target.Reply(nodetest.Text(packed.String()[:packed.Len()-4]).With("Content-Encoding", "gzip"))
			id = s.startVia("Idempotency-Key", "truncated", "Accept-Encoding", "gzip").id()
			s.readResponse(id, fmt.Sprint("offset=", size)).want(t, 502, "cannot be decoded")
		}, route(0))
	}
}

func TestLargeResponseIsKeptWithinTheSpoolsLimits(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		large := numbered(400_000)
		s.target.Reply(nodetest.Text(large))
		call := func(key string) *viaCall { return s.startVia("Idempotency-Key", key).wait() }
		oldest := call("a").wantBody(t, large).id()
		if c := call("a").wantBody(t, large); c.header.Get("Idempotent-Replayed") != "true" {
			t.Errorf("got %v", c.header)
		}
		call("b")
		newest := call("c").id()
		s.readResponse(oldest, "").want(t, 410, "no longer has")
		call("a").want(t, 409, "AQUIFER_SPOOL")
		call("b").wantBody(t, large)

		s.target.Reply(nodetest.Text(large + large))
		s.readResponse(call("too large").wantBody(t, large+large).id(), "").want(t, 410, "no longer has")
		s.readResponse(newest, "offset=70000").wantBody(t, large[70_000:])
		time.Sleep(time.Minute)
		s.readResponse(newest, "").want(t, 410, "no longer has")
		if s.wantTargetRequests(4); s.node.Gauge("aquifer_spool_bytes") != 0 {
			t.Error("the spool's file is still there")
		}
	}, route(0), func(c *node.Config) { c.SpoolMaxBytes, c.SpoolResponseMaxBytes, c.SpoolTTLSeconds = 1<<20, 500_000, 60 })
}

func TestCallWithoutASecondReaderUsesNoSpool(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		large := numbered(400_000)
		s.target.Reply(nodetest.Text(large))
		s.readResponse(s.startVia().wantBody(t, large).id(), "").want(t, 410, "not kept")
		if s.node.Gauge("aquifer_spool_bytes") != 0 {
			t.Error("the response was spooled")
		}
	}, route(0))
}

func TestQueuedJobsResponseIsReadAsItArrives(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Status(503), nodetest.Raw(streamHead).Trickle(100*time.Millisecond), slowStream)
		id := s.submitStreamed()
		broken := s.readResponse(id, "").wait()
		if broken.body != "first" || broken.err == nil || broken.header.Get("X-Aqueduct-Attempt") != "2" {
			t.Errorf("got %q and %v, error %v", broken.body, broken.header, broken.err)
		}
		s.readResponse(id, "offset=5&attempt=2").want(t, 409, "obsolete")
		s.readResponse(id, "").wantBody(t, slowBody)
		s.readResponse(id, "offset=5&attempt=2").want(t, 409, "obsolete")
		if j := s.ended(id); j.Status != "completed" || len(j.Attempts) != 3 {
			t.Errorf("the job went %s", story(j))
		}

		s.target.Reply(nodetest.Text("done").Late(time.Minute))
		id = s.submit()
		s.readResponse(id, "").want(t, 409, "stream_response")
		s.ended(id)
		s.readResponse(id, "").wantBody(t, "done")
		s.readResponse(strings.Repeat("0", 32), "").want(t, 404, "not found")
	}, longAttempts)
}

func TestResponseOfAnEarlierProcessIsNotSpliced(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(slowStream)
		first := s.startVia("Idempotency-Key", "k")
		time.Sleep(30 * time.Second)
		s.node.Kill(nodetest.ProcessDeath)
		s.node.Start()
		s.readResponse(first.id(), "offset=10&attempt=1").want(t, 409, "obsolete")
	}, route(0), longAttempts)
}

func TestResponseThatBrokeOffIsReported(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Raw(streamHead).Trickle(100 * time.Millisecond))
		s.readResponse(s.startVia("Idempotency-Key", "k").id(), "offset=5&attempt=1").want(t, 502, "without a whole response")
	}, route(0))
}
