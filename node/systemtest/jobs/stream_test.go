package jobs_test

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// A stream sends events as they happen and closes after the terminal event. No webhook is sent then.
func TestStreamEndsWithTheTerminalEvent(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(503).Late(time.Second), nodetest.Text("done").Late(time.Second))
		id := s.Submit()
		st := s.Open(id)
		defer st.Close()
		list := st.Rest()
		if got := fixture.EventNames(list); got != "queued dispatching retrying dispatching completed" {
			t.Errorf("the stream sent %q", got)
		}
		for i, id := range []string{"1", "2", "3", "4", "6"} {
			if e := list[i+1]; e.ID != id {
				t.Errorf("event with id %s is %+v", id, e)
			}
		}
		fixture.WantStory(t, s.Settled(id), "completed 200: 503 200; skipped")
		if n := len(s.Receiver.Requests()); n != 0 {
			t.Errorf("%d deliveries although a stream had the result", n)
		}
	})
}

// A client that resumes from an event that is no longer retained gets a gap event first, even after a restart.
func TestResumeFromATrimmedEventReportsAGap(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(503).With("Retry-After", "1"))
		id := s.Submit(retries(70))
		s.Settled(id)
		for _, process := range []string{"first", "second"} {
			st := s.Open(id, "Last-Event-ID", "4")
			list := st.Rest()[1:] // skip the opening comment
			st.Close()
			first, last := list[0], list[len(list)-1]
			if first.Name != "gap" || !strings.Contains(first.Data, `"reason":"trimmed"`) || !strings.Contains(first.Data, `"oldest":`+list[1].ID) {
				t.Errorf("%s process: first %+v, then %+v", process, first, list[1])
			}
			if last.Name != "failed" || last.ID != "144" {
				t.Errorf("%s process: last %+v", process, last)
			}
			st = s.Open(id, "Last-Event-ID", "139")
			if got := fixture.EventNames(st.Rest()); got != "dispatching retrying dispatching failed" {
				t.Errorf("%s process: the retained events are %q", process, got)
			}
			st.Close()
			s.Node.Stop()
			s.Node.Start()
		}
	}, fixture.Takes(10, 1))
}

// An idle stream sends heartbeats often enough for proxies. At its maximum duration it sends a closing event with the ID to resume
// from.
func TestIdleStreamSendsHeartbeatsAndCloses(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(20 * time.Minute))
		id := s.Submit(fixture.Timeout(0))
		<-time.After(time.Second)

		start, last := time.Now(), time.Now()
		st := s.Open(id)
		defer st.Close()
		var list []fixture.SSEEvent
		for e, ok := st.Next(); ok; e, ok = st.Next() {
			if silence := time.Since(last); silence > 15*time.Second {
				t.Errorf("silent for %v before %+v", silence, e)
			}
			last, list = time.Now(), append(list, e)
		}
		if life := time.Since(start); life != 10*time.Minute {
			t.Errorf("the stream lived %v", life)
		}
		end := list[len(list)-1]
		if list[0].Retry == "" || fixture.EventNames(list) != "queued dispatching closing" || end.Retry == "" || end.ID != "2" || !strings.Contains(end.Data, "life_limit") {
			t.Errorf("got %q, at the end %+v", fixture.EventNames(list), end)
		}
		again := s.Open(id, "Last-Event-ID", end.ID)
		defer again.Close()
		<-time.After(10 * time.Minute)
		if got := fixture.EventNames(again.Rest()); got != "completed" {
			t.Errorf("the resumed stream sent %q", got)
		}
	}, func(c *node.Config) { c.StreamMaxSeconds = 600 })
}

// The stream of a queued job reports its queue position.
func TestStreamReportsTheQueuePosition(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(4500 * time.Millisecond))
		var ids []string
		for range 3 {
			ids = append(ids, s.Submit())
		}
		st := s.Open(ids[2])
		defer st.Close()
		var places []string
		for _, e := range st.Rest() {
			if e.Name == "position" {
				_, place, _ := strings.Cut(e.Data, `"position":`)
				places = append(places, strings.TrimSuffix(place, "}"))
			}
		}
		if got := strings.Join(places, " "); got != "2 2 1 1" {
			t.Errorf("places %s", got)
		}
	})
}

// A large result is one event, which the client reads whole.
func TestLargeResultIsOneEvent(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		body := strings.Repeat("line of a large result\n", 5<<20/23)
		s.Target.Reply(nodetest.Text(body).Late(time.Second))
		id := s.Submit()
		last := watch(s, id)
		if got := last.Bytes(t); last.Name != "completed" || string(got) != body {
			t.Errorf("%s with %d bytes, want %d", last.Name, len(got), len(body))
		}
		fixture.WantStory(t, s.Settled(id), "completed 200: 200; skipped")
	})
}

// A client that disconnects at any offset of a stream leaks nothing.
func TestDisconnectedStreamsLeakNothing(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("late").Late(time.Minute))
		id := s.Submit()
		for i := range 200 {
			st := s.Open(id)
			if _, err := io.ReadFull(st.R, make([]byte, i/4)); err != nil { // the stream so far is about 60 bytes
				t.Fatal(err)
			}
			st.Close()
		}
		<-time.After(time.Second)
		if open := s.Node.Gauge("aquifer_http_streams"); open != 0 {
			t.Errorf("%v streams are open", open)
		}
		for range 100 {
			st := s.Open(id)
			defer st.Close()
		}
		if open := s.Node.Gauge("aquifer_http_streams"); open != 100 {
			t.Errorf("%v streams are open, want 100", open)
		}
	})
}

// A node with hundreds of streams stops in time. Each stream gets a closing event and resumes in the next process, which runs the
// jobs.
func TestStopWithManyStreams(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(503).With("Retry-After", "60"))
		ids := make([]string, 10)
		for i := range ids {
			ids[i] = s.Submit(fixture.User(fmt.Sprint("user-", i)))
		}
		s.Until(time.Minute, "all tried once", func() bool { return len(s.Target.Requests()) == len(ids) })
		s.Target.Reply(nodetest.Text("done"))

		var streams, watchers sync.WaitGroup
		told := make([]string, 500)
		for i := range told {
			streams.Go(func() {
				st := s.Open(ids[i%len(ids)])
				defer st.Close()
				told[i] = fixture.EventNames(st.Rest())
			})
		}
		ends := make([]client.Event, len(ids))
		for i, id := range ids {
			watchers.Go(func() {
				for e, err := range s.Node.Client().Watch(t.Context(), id, "") {
					if err != nil {
						t.Errorf("watch: %v", err)
					}
					ends[i] = e
				}
			})
		}
		<-time.After(5 * time.Second)
		if open := s.Node.Gauge("aquifer_http_streams"); open != 510 {
			t.Errorf("%v streams are open", open)
		}
		s.Node.KeepsWork = true
		if took := s.Node.Stop(); took > 5*time.Second {
			t.Errorf("stopping took %v", took)
		}
		streams.Wait()
		for i, got := range told {
			if got != "queued dispatching retrying closing" && got != "queued retrying closing" {
				t.Fatalf("stream %d sent %q", i, got)
			}
		}
		s.Node.KeepsWork = false
		s.Node.Start()
		watchers.Wait()
		for i, id := range ids {
			if !ends[i].Terminal() {
				t.Errorf("job %s was watched up to %+v", id, ends[i])
			}
			j := s.Settled(id)
			fixture.WantStory(t, j, "completed 200: 503 200; skipped")
			if j.Webhook.State != job.WebhookSkipped {
				t.Errorf("webhook %+v", j.Webhook)
			}
		}
	}, fixture.Takes(100, 10))
}

// A client that does not read is not counted as having the result, and blocks nothing.
func TestFrozenClientGetsTheWebhook(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		body := strings.Repeat("x", 1<<20)
		s.Target.Reply(nodetest.Text(body).Late(time.Second))
		id := s.Submit()
		frozen := s.Open(id)
		defer frozen.Close()
		start := time.Now()

		j := s.Settled(id)
		fixture.WantStory(t, j, "completed 200: 200; delivered after 1")
		if !strings.HasPrefix(body, j.Result.Body) || j.Result.Body == "" {
			t.Errorf("stored %d bytes", len(j.Result.Body))
		}
		d := s.Receiver.Of(id)
		if len(d) != 1 || d[0].Message.Body != body {
			t.Fatalf("%d deliveries", len(d))
		}
		if waited := d[0].At.Sub(start); waited < 3*time.Second || waited > 3100*time.Millisecond {
			t.Errorf("delivered after %v, want the response's second and the confirmation's two", waited)
		}
		// The slot was free meanwhile, and the node soon closes the stream.
		s.Until(time.Minute, "stream given up", func() bool { return s.Node.Gauge("aquifer_http_streams") == 0 })
	})
}
