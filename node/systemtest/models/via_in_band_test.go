package models_test

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const (
	openingEvent = "data: {\"type\":\"response.created\"}\n\n"
	tokenEvent   = "data: {\"type\":\"response.output_text.delta\",\"delta\":\"Hi\"}\n\n"
	closingEvent = "data: {\"type\":\"response.completed\"}\n\n"
	limitError   = `{"error":{"code":"rate_limit_exceeded","message":"Rate limit reached"}}`
	limitEvent   = "event: error\ndata: " + limitError + "\n\n"
)

// modelStream is a 200 whose parts are a pause apart.
type modelStream struct {
	parts []string
	pause time.Duration
	kind  string // "" is an event stream
	gzip  bool
}

func streamOf(parts ...string) modelStream {
	return modelStream{parts: parts, pause: 500 * time.Millisecond}
}

func (m modelStream) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost { // a pool asks for the list of models
		http.NotFound(w, r)
		return
	}
	_, _ = io.Copy(io.Discard, r.Body) // the server notices a hang-up only after the body
	w.Header().Set("Content-Type", "text/event-stream")
	if m.kind != "" {
		w.Header().Set("Content-Type", m.kind)
	}
	out, flush := io.Writer(w), func() error { return nil }
	if m.gzip {
		w.Header().Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		defer z.Close()
		out, flush = z, z.Flush
	}
	for _, part := range m.parts {
		_, _ = io.WriteString(out, part)
		_, _ = flush(), http.NewResponseController(w).Flush()
		select {
		case <-time.After(m.pause):
		case <-r.Context().Done():
			return
		}
	}
}

// firstThen serves the first POST with one handler, and all others with another.
func firstThen(first, then http.Handler) http.HandlerFunc {
	var requests atomic.Int32
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && requests.Add(1) == 1 {
			first.ServeHTTP(w, r)
		} else {
			then.ServeHTTP(w, r)
		}
	}
}

func wantRouteCounts(s *fixture.Stage, failed, throttled int64) {
	s.T.Helper()
	time.Sleep(time.Second)
	if k := s.RouteKeys("")[0]; k.Failed != failed || k.Throttled != throttled {
		s.T.Errorf("%d calls failed and %d were throttled, want %d and %d", k.Failed, k.Throttled, failed, throttled)
	}
}

func TestViaRetriesARejectionInsideA200(t *testing.T) {
	longOpening := `data: {"type":"response.created","tools":"` + strings.Repeat("x", 200<<10) + "\"}\n\n"
	compressed, padded := streamOf(openingEvent, limitEvent), streamOf("\n", "\n", limitError)
	compressed.gzip, padded.kind = true, "application/json"
	for name, rejection := range map[string]modelStream{
		"event": streamOf(openingEvent, limitEvent), "long opening": streamOf(longOpening, limitEvent), "gzip": compressed, "JSON": padded,
	} {
		for _, headers := range [][]string{nil, {"Idempotency-Key", "k"}} {
			t.Run(name, func(t *testing.T) {
				fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
					defer fixture.StartServer(t, s.Fleet, "llm.test", firstThen(rejection, streamOf(longOpening, tokenEvent, closingEvent)))()
					if c := s.AskModel("m", headers...).Want(t, 200, ""); c.Body != longOpening+tokenEvent+closingEvent {
						t.Errorf("got %d bytes: %.100q", len(c.Body), c.Body)
					}
					wantRouteCounts(s, 0, 1)
				}, routeToStream)
			})
		}
	}
}

func TestViaGivesUpWithTheRejectionThatA200StandsFor(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		rejection := streamOf(openingEvent, limitEvent)
		rejection.gzip = true
		defer fixture.StartServer(t, s.Fleet, "llm.test", rejection.ServeHTTP)()
		c := s.AskModel("m").Want(t, 429, limitError)
		if c.Header.Get("Content-Type") != "application/json" || c.Header.Get("Content-Encoding") != "" {
			t.Errorf("the headers are %v", c.Header)
		}
	}, routeToStream)
}

func TestViaDoesNotWaitForAFullBucketAfterARejectionInsideA200(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(200).Body(limitError).With("X-Ratelimit-Limit-Requests", "60").
			With("X-Ratelimit-Remaining-Requests", "0").With("X-Ratelimit-Reset-Requests", "1m"), nodetest.Text("done"))
		fixture.WantAll(t, s.Burst(1, "m"), 200, "done", 3*time.Second)
	}, fixture.DefaultRoute)
}

func TestViaPassesOnALaterErrorAndCountsIt(t *testing.T) {
	slow := streamOf(openingEvent, limitEvent)
	slow.pause = 3 * time.Second
	for _, stream := range []modelStream{
		streamOf(openingEvent, tokenEvent, limitEvent), slow, streamOf(`data: {"error":"bad prompt"}` + "\n\n"), streamOf(openingEvent, tokenEvent),
	} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			defer fixture.StartServer(t, s.Fleet, "llm.test", stream.ServeHTTP)()
			s.AskModel("m").Want(t, 200, strings.Join(stream.parts, ""))
			wantRouteCounts(s, 1, 0)
		}, routeToStream)
	}
}

func TestViaHoldsOnlyTheOpeningOfAModelsStream(t *testing.T) {
	const model, slowly = `{"model":"m"}`, time.Minute
	for name, c := range map[string]struct {
		body   string
		stream modelStream
		want   time.Duration
	}{
		"first token":      {model, streamOf(openingEvent, tokenEvent, tokenEvent), 500 * time.Millisecond},
		"compressed token": {model, modelStream{parts: []string{openingEvent + tokenEvent}, pause: slowly, gzip: true}, 0},
		"slow model":       {model, modelStream{parts: []string{openingEvent}, pause: slowly}, 2 * time.Second},
		"no model API":     {`{"text":"Hi"}`, streamOf(openingEvent, limitEvent), 10 * time.Millisecond},
	} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			defer fixture.StartServer(t, s.Fleet, "llm.test", c.stream.ServeHTTP)()
			req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, s.Node.URL()+"/via/api/messages", strings.NewReader(c.body))
			start := time.Now()
			resp, err := s.Transport("caller.test").RoundTrip(req)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if took := time.Since(start); took < c.want || took > c.want+5*time.Millisecond || resp.Header.Get("X-Accel-Buffering") != "no" {
				t.Errorf("%s: got %v after %v, want an unbuffered stream after %v", name, resp.Header, took, c.want)
			}
		}, routeToStream)
	}
}

func TestJobIsRetriedAfterARejectionInsideA200(t *testing.T) {
	for _, c := range []struct{ path, body, want string }{
		{"/v1/responses", `{"model":"m"}`, "completed 200: 429 429 200; none"},
		{"/v1/responses", `{"survey":1}`, "completed 200: 200; none"},
		{"/cars", `{"model":"T"}`, "completed 200: 200; none"},
	} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			stream := nodetest.Status(200).With("Content-Type", "text/event-stream").Body(openingEvent + limitEvent).Trickle(50 * time.Millisecond)
			s.Target.Reply(stream, nodetest.Status(200).Body(limitError), nodetest.Text("done"))
			id := s.Submit(fixture.NoWebhook, fixture.To(s.Target.URL(c.path)), func(sub *client.Submission) { sub.Body = []byte(c.body) })
			fixture.WantStory(t, s.Ended(id), c.want)
		})
	}
}

func TestViaMovesACallThatABackendRejectsInsideA200(t *testing.T) {
	for _, headers := range [][]string{nil, {"Idempotency-Key", "k"}} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			both := firstThen(streamOf(openingEvent, limitEvent), streamOf(tokenEvent))
			defer fixture.StartServer(t, s.Fleet, "a.test", both)()
			defer fixture.StartServer(t, s.Fleet, "b.test", both)()
			c := s.AskModel("m", headers...).Want(t, 200, "")
			if attempts := len(s.Get(c.ID()).Attempts); c.Body != tokenEvent || attempts != 1 {
				t.Errorf("got %q after %d attempts", c.Body, attempts)
			}
		}, fixture.RouteWithTwoURLs(0))
	}
}

func TestViaAvoidsABackendThatHangsAfterItsHeaders(t *testing.T) {
	for name, c := range map[string]struct{ request, sent string }{
		"headers": {`{"model":"m"}`, ""}, "opening events": {`{"model":"m"}`, openingEvent},
	} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			defer fixture.StartServer(t, s.Fleet, "a.test", modelStream{parts: []string{c.sent}, pause: time.Hour}.ServeHTTP)()
			defer fixture.StartServer(t, s.Fleet, "b.test", streamOf(tokenEvent).ServeHTTP)()
			hung := 0
			for range 16 {
				call := s.StartViaRequest(http.MethodPost, "/via/api/chat", c.request)
				select {
				case <-call.Done:
				case <-time.After(3 * time.Second):
					hung++
					call.HangUp()
					time.Sleep(500 * time.Millisecond) // an SDK's delay before its retry
				}
			}
			if hung != 1 {
				t.Errorf("%s: %d of 16 calls hung, want 1", name, hung)
			}
		}, fixture.RouteWithTwoURLs(0))
	}
}

func TestViaWaitsForRoomInAFullQueue(t *testing.T) {
	for name, config := range map[string]func(*node.Config){
		"one server": fixture.DefaultRoute,
		"pool":       func(c *node.Config) { c.Routes = map[string]node.Route{"api": {URLs: "http://target.test/v1"}} },
	} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			var running atomic.Int32
			s.Target.Answer(func(nodetest.Request) nodetest.Reply {
				if running.Add(1) > 4 {
					running.Add(-1)
					return nodetest.Status(503).Body(`{"object":"error","message":"The request queue is full.","code":503}`)
				}
				time.AfterFunc(15*time.Second, func() { running.Add(-1) })
				return nodetest.Text("done").Late(15*time.Second + time.Millisecond)
			})
			start := time.Now()
			fixture.WantAll(t, s.Burst(30, "m"), 200, "done", 160*time.Second)
			t.Logf("%s: %v and %d requests", name, time.Since(start), len(s.Target.Requests()))
		}, config)
	}
}

const flexRequest = `{"model":"m","service_tier":"flex"}`

func withoutFlexCapacity(r nodetest.Request) nodetest.Reply {
	if string(r.Body) == flexRequest {
		return nodetest.Status(429).Body(`{"error":{"code":"resource_unavailable"}}`).With("Retry-After", "20")
	}
	return nodetest.Text("done")
}

func TestFlexRejectionDoesNotDelayStandardCalls(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(withoutFlexCapacity)
		for range 20 {
			defer s.StartViaRequest(http.MethodPost, "/via/api/chat", flexRequest).HangUp()
		}
		fixture.WantAll(t, s.Burst(10, "m"), 200, "done", 10*time.Millisecond)
	}, fixture.DefaultRoute)
}

func TestFlexRejectionDoesNotDelayStandardJobs(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(withoutFlexCapacity)
		submit := func(body string) string {
			return s.Submit(fixture.NoWebhook, fixture.To(s.Target.URL("/v1/responses")), func(sub *client.Submission) { sub.Body = []byte(body) })
		}
		for range 20 {
			submit(flexRequest)
		}
		time.Sleep(3 * time.Second)
		start := time.Now()
		if s.Ended(submit(`{"model":"m"}`)); time.Since(start) > time.Second {
			t.Errorf("a standard job took %v", time.Since(start))
		}
	}, fixture.DefaultRoute)
}

func TestCompressedCallIsLimitedByItsModel(t *testing.T) {
	z, _ := zstd.NewWriter(nil)
	large, small := z.EncodeAll([]byte(`{"model":"large"}`), nil), z.EncodeAll([]byte(`{"model":"small"}`), nil)
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			if bytes.Equal(r.Body, large) {
				return nodetest.Status(429).With("Retry-After", "20")
			}
			return nodetest.Text("done")
		})
		ask := func(body []byte) *fixture.ViaCall {
			return s.StartViaRequest(http.MethodPost, "/via/api/responses", string(body), "Content-Encoding", "zstd")
		}
		for range 5 {
			defer ask(large).HangUp()
		}
		fixture.WantAll(t, []*fixture.ViaCall{ask(small)}, 200, "done", 10*time.Millisecond)
	}, fixture.DefaultRoute)
}

func TestViaKeepsOneRequestInReserve(t *testing.T) {
	// The call that empties the bucket is not delayed, and reports 0 as it would directly.
	for _, limit := range []float64{60, 6} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Answer(tokenBucket(limit, time.Millisecond))
			start, empty := time.Now(), 0
			for range int(limit) + 12 {
				if s.AskModel("m").Want(t, 200, "done").Header.Get("X-Ratelimit-Remaining-Requests") == "0" {
					empty++
				}
			}
			if took, refills := time.Since(start), 13.5*60/limit; empty != 1 || took.Seconds() > refills {
				t.Errorf("limit %v: %d responses reported 0 in %v, want 1 within %v s", limit, empty, took, refills)
			}
		}, fixture.DefaultRoute)
	}
}
