package jobs_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// chunkSource sends a 103, then 200 numbered lines over 10 s, then a trailer.
type chunkSource struct{ requests, sent atomic.Int64 }

func (c *chunkSource) serve(w http.ResponseWriter, _ *http.Request) {
	c.requests.Add(1)
	c.sent.Store(0)
	w.Header().Set("Link", "</style.css>; rel=preload")
	w.WriteHeader(http.StatusEarlyHints)
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Trailer", "X-Checksum")
	for i := range 200 {
		c.sent.Add(1)
		fmt.Fprintln(w, i)
		_ = http.NewResponseController(w).Flush()
		time.Sleep(50 * time.Millisecond)
	}
	w.Header().Set("X-Checksum", "abc")
}

// read checks that a program gets no 103 over HTTP/1.1, each line before the next one is sent, and the trailer.
func (c *chunkSource) read(t *testing.T, client http.RoundTripper, url, job string) http.Header {
	t.Helper()
	var hint string
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{Got1xxResponse: func(_ int, h textproto.MIMEHeader) error {
		hint = h.Get("Link")
		return nil
	}})
	resp := post(t, ctx, client, url, job)
	defer resp.Body.Close()
	lines, n := bufio.NewScanner(resp.Body), int64(0)
	for ; lines.Scan(); n++ {
		if lines.Text() != fmt.Sprint(n) || c.sent.Load() != n+1 {
			t.Fatalf("line %d is %q and came after %d were sent", n, lines.Text(), c.sent.Load())
		}
	}
	if lines.Err() != nil || n != 200 || hint != "" || resp.Trailer.Get("X-Checksum") != "abc" {
		t.Errorf("got %d lines, the hint %q, the trailer %v and %v", n, hint, resp.Trailer, lines.Err())
	}
	return resp.Header
}

func post(t *testing.T, ctx context.Context, client http.RoundTripper, url, body string) *http.Response {
	t.Helper()
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	resp, err := client.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

func openProxy(s *fixture.Stage, job string) *http.Response {
	s.T.Helper()
	return post(s.T, s.T.Context(), s.Transport("caller.test"), s.Node.URL()+"/proxy", job)
}

func TestProxyRelaysEachChunkAtOnce(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		var source chunkSource
		defer fixture.StartServer(t, s.Fleet, "llm.test", source.serve)()
		source.read(t, s.Transport("caller.test"), s.Node.URL()+"/proxy", fixture.CallOf(s.Submission(fixture.To("http://llm.test/"))))
		j := s.Settled(onlyJob(s).JobID)
		if fixture.WantStory(t, j, "completed 200: 200; skipped"); !strings.HasSuffix(j.Result.Body, "198\n199\n") || source.requests.Load() != 1 {
			t.Errorf("the result is %q after %d requests", j.Result.Body, source.requests.Load())
		}
	})
}

func TestProxyRelaysEachChunkThroughAForwardAndAHop(t *testing.T) {
	fixture.InRegions(t, []string{"ord-1", "ord-2", "iad-1", "iad-2"}, nil, func(t *testing.T, g *fixture.Regional) {
		var source chunkSource
		defer fixture.StartServer(t, g.Fleet, "llm.test", func(w http.ResponseWriter, r *http.Request) {
			if strings.HasPrefix(r.Header.Get("X-Aqueduct-Node-Id"), "ord") {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			source.serve(w, r)
		})()
		for _, name := range []string{"ord-1", "ord-2"} { // one of them is not the tenant's owner
			h := source.read(t, g.Caller, g.Nodes[name].URL()+"/proxy", g.Job("POST", name, map[string]any{"url": "http://llm.test/"}))
			if region := h.Get("X-Aquifer-Served-By-Region"); region != "iad" {
				t.Errorf("served by %q", region)
			}
		}
		if n := source.requests.Load(); n != 2 {
			t.Errorf("%d executions of two jobs", n)
		}
	})
}

func TestProxyRelaysAResponseOfAnySize(t *testing.T) {
	body := strings.Repeat("0123456789", 300_000)
	for name, reply := range map[string]nodetest.Reply{"known length": nodetest.Text(body), "chunked": chunked(body)} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(reply)
				if r := call(s); r.Body != body {
					t.Errorf("got %d bytes", len(r.Body))
				}
				if r := s.Settled(onlyJob(s).JobID).Result; r.Body != body[:65536] || !r.BodyTruncated {
					t.Errorf("%d bytes are stored; truncated: %v", len(r.Body), r.BodyTruncated)
				}
			}, func(c *node.Config) { c.MaxResponseBytes = 1 << 20 })
		})
	}
}

func TestResponseThatBreaksAbortsTheClientAndIsNotRepeated(t *testing.T) {
	large := strings.Repeat("x", 200_000)
	for name, reply := range map[string]nodetest.Reply{
		"chunked, closed":      nodetest.Raw("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n").Trickle(5 * time.Millisecond),
		"known length, closed": nodetest.Text(large).CloseAfter(100_000),
		"known length, silent": nodetest.Text(large).HangAfter(100_000),
		"small, silent":        nodetest.Text("whole").HangAfter(66),
	} {
		for _, method := range []string{"GET", "POST"} {
			t.Run(name+"/"+method, func(t *testing.T) {
				fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
					s.Target.Reply(reply, nodetest.Text("again"))
					sub := s.Submission()
					sub.Method = method
					resp := openProxy(s, fixture.CallOf(sub))
					defer resp.Body.Close()
					if got, err := io.ReadAll(resp.Body); err == nil || len(got) == 0 {
						t.Errorf("the client read %d bytes and %v", len(got), err)
					}
					if j := s.Settled(onlyJob(s).JobID); j.Status != "failed" || j.Webhook.State != "delivered" || s.Calls() != 1 {
						t.Errorf("the job went %s after %d requests", fixture.Story(j), s.Calls())
					}
				})
			})
		}
	}
}

func TestRateLimitInAChunkedBodyIsNotRelayed(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(chunked(`{"errors":[{"extensions":{"code":"THROTTLED"}}]}`), nodetest.Text("done"))
		s.FellBack(call(s), "upstream_overloaded", "proxy_fallback queued dispatching completed")
	})
}

func TestClientThatStopsReadingFreesTheSlotAndGetsTheWebhook(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		body := strings.Repeat("x", 5<<20)
		s.Target.Reply(chunked(body))
		frozen := dial(s, s.Node, fixture.CallOf(s.Submission()))
		defer frozen.hangUp()
		<-time.After(time.Second)
		if n := s.Node.Gauge("aquifer_target_in_flight"); n != 0 {
			t.Errorf("%v attempts are in flight after a second", n)
		}
		id := s.Settled(onlyJob(s).JobID).JobID
		if d := s.Receiver.Of(id); len(d) != 1 || d[0].Message.Body != body {
			t.Errorf("%d deliveries, want one with the whole body", len(d))
		}
	})
}

func TestSteadySlowClientDoesNotUseUpTheJobTimeout(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		const size, piece = 10 << 20, 64 << 10
		s.Target.Reply(nodetest.Text(strings.Repeat("x", size)))
		slow := dial(s, s.Node, fixture.CallOf(s.Submission(), `"timeout_ms":5000`))
		defer slow.hangUp()
		for range size / piece {
			slow.read(piece)
			<-time.After(50 * time.Millisecond)
		}
		fixture.WantStory(t, s.Settled(onlyJob(s).JobID), "completed 200: 200; skipped")
	})
}

// The node that made the attempt sees only that the relaying node has the response, not that the client has it.
func TestResponseTooLargeToStoreAlsoGoesToTheWebhookAfterAHop(t *testing.T) {
	for size, webhooks := range map[int]int{1000: 0, 200_000: 1} {
		fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
			body := strings.Repeat("x", size)
			g.Respond(nodetest.Status(503), "ord")
			g.Respond(nodetest.Text(body), "ams")
			g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 200, "ams", body)
			<-time.After(time.Minute)
			if got := g.Hooks.Requests(); len(got) != webhooks || webhooks > 0 && len(got[0].Body) < size {
				t.Errorf("%d webhooks for %d bytes, want %d with the whole body", len(got), size, webhooks)
			}
		})
	}
}

func TestClientsThatHangUpMidStreamLeakNothing(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(chunked(strings.Repeat("x", 200_000)))
		for i := range 200 {
			c := dial(s, s.Node, fixture.CallOf(s.Submission(fixture.NoWebhook)))
			c.read(1 + i*600)
			c.hangUp()
		}
		<-time.After(time.Second)
		for _, gauge := range []string{"aquifer_target_in_flight", "aquifer_proxy_relay_bytes", "aquifer_event_subscriptions"} {
			if n := s.Node.Gauge(gauge); n != 0 {
				t.Errorf("%s is %v", gauge, n)
			}
		}
	}, fixture.Takes(1000, 1))
}
