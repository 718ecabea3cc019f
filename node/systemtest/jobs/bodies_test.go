package jobs_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// A chunked request below the size limit reaches the target intact. One above the limit is rejected.
func TestChunkedSubmissionObeysTheSizeLimit(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		big := func(n int) string {
			return fmt.Sprintf(`{"user_id":"u","idempotent_key":"k","url":%q,"webhook_url":%q,"method":"POST","body":%q}`,
				s.Target.URL("/"), s.Receiver.URL("/"), strings.Repeat("x", n))
		}
		if status, answer := s.Post(big(3 << 20)); status != http.StatusRequestEntityTooLarge || !strings.Contains(answer, `"limit_bytes":1048576`) {
			t.Errorf("3 MB: %d %s", status, answer)
		}
		if status, answer := s.Post(big(900 << 10)); status != http.StatusCreated {
			t.Errorf("900 KB: %d %s", status, answer)
		}
		s.Node.WaitIdle()
		if got := s.Target.Requests(); len(got) != 1 || len(got[0].Body) != 900<<10 {
			t.Errorf("the target saw %d requests", len(got))
		}
	})
}

// A body is byte-identical at the target, in the stored result, in the stream and in the webhook. That includes text that
// re-encoding would change.
func TestBodyBytesArePreserved(t *testing.T) {
	for name, body := range map[string]string{
		"not UTF-8":           "\xff\xfe\x00\xc3\x28",
		"text":                "Grüße, <b>&amp;</b> \u2028 \U0001F600",
		"replacement itself":  "\uFFFD",
		"control characters":  "\x00\x01\x1f\x7f\r\n\t",
		"half of a character": "gr\xc3",
		"empty":               "",
	} {
		t.Run(name, func(t *testing.T) { checkBodyRoundTrip(t, body) })
	}
}

// A JSON body is preserved byte for byte too.
func TestJSONIsNotReencoded(t *testing.T) {
	for name, body := range map[string]string{
		"order, numbers, doubled names": `{"zebra":1,"alpha":1.0,"n":12345678901234567890,"k":1,"k":2}`,
		"escapes and spaces":            "{ \"a\" : \"\\u00e9\\/\" }\n\n",
	} {
		t.Run(name, func(t *testing.T) { checkBodyRoundTrip(t, body) })
	}
}

// checkBodyRoundTrip sends body through a node as both the request and the response.
func checkBodyRoundTrip(t *testing.T, body string) {
	t.Helper()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Reply{}.With("Content-Type", "application/json").Body(body))
		id := s.Submit(func(sub *client.Submission) { sub.Body = []byte(body) })
		j := s.Settled(id)
		stored, err := j.Result.Bytes()
		if err != nil || string(stored) != body || j.Result.ContentType != "application/json" || j.Result.BodyTruncated {
			t.Errorf("stored %+v, %v", j.Result, err)
		}
		if got := s.Target.Requests(); len(got) != 1 || string(got[0].Body) != body {
			t.Errorf("the target got %q", got[0].Body)
		}
		if d := s.Receiver.Of(id); len(d) != 1 || string(d[0].Message.Bytes()) != body || d[0].Message.BodyTruncated {
			t.Errorf("the receiver got %+v", d)
		}
		last := watch(s, id)
		if got := last.Bytes(t); string(got) != body {
			t.Errorf("the stream sent %q", got)
		}
	})
}

// A response that the setting cuts in the stored result is complete in the webhook.
func TestLargeResponseIsDeliveredInFull(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for name, body := range map[string]string{
			"text": strings.Repeat("grün ", 40_000), "binary": strings.Repeat("\xff\xfe\x00\xc3\x28", 40_000),
		} {
			s.Target.Reply(nodetest.Text(body))
			id := s.Submit()
			j := s.Settled(id)
			kept, err := j.Result.Bytes()
			if err != nil || !j.Result.BodyTruncated || len(kept) > 65536 || len(kept) < 65500 || !strings.HasPrefix(body, string(kept)) {
				t.Errorf("%s: %d bytes kept, truncated %v, %v", name, len(kept), j.Result.BodyTruncated, err)
			}
			if d := s.Receiver.Of(id); len(d) != 1 || string(d[0].Message.Bytes()) != body || d[0].Message.BodyTruncated {
				t.Errorf("%s: the receiver got %d deliveries", name, len(d))
			}
		}
	}, func(c *node.Config) { c.ResultMaxBytes = 64 << 10 })
}

// Invalid headers are rejected at submission. Hop-by-hop headers are removed and do not stop the job.
func TestInvalidAndHopByHopHeaders(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for name, value := range map[string]string{"X-A": "a\r\nX-B: b", "X A": "a", "X-A:": "a", "": "a", "X-N": "a\x00b"} {
			_, err := s.Node.Client().Submit(t.Context(), s.Submission(func(sub *client.Submission) {
				sub.Headers = map[string]string{name: value}
			}))
			if err == nil {
				t.Errorf("header %q with %q was taken", name, value)
			}
		}
		j := s.Settled(s.Submit(func(sub *client.Submission) {
			sub.Headers = map[string]string{
				"Host": "evil.test", "Content-Length": "5", "Transfer-Encoding": "chunked", "Connection": "X-Auth", "X-Auth": "hop",
				"Keep-Alive": "timeout=1", "Upgrade": "h2c", "TE": "trailers", "X-Kept": "yes", "Accept-Encoding": "br",
			}
		}))
		fixture.WantStory(t, j, "completed 200: 200; delivered after 1")
		got := s.Target.Requests()[0]
		if got.Host != s.Target.Address || string(got.Body) != "question" || got.Header.Get("X-Kept") != "yes" || got.Header.Get("Accept-Encoding") != "br" {
			t.Errorf("the target got %+v", got)
		}
		for _, name := range []string{"Transfer-Encoding", "X-Auth", "Keep-Alive", "Upgrade", "Te"} {
			if v := got.Header.Get(name); v != "" {
				t.Errorf("the target got %s: %s", name, v)
			}
		}
		if length := got.Header.Get("Content-Length"); length != "8" {
			t.Errorf("Content-Length is %q", length)
		}
	})
}
