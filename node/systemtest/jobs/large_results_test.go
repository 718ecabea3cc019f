package jobs_test

import (
	"bufio"
	"io"
	"net/http"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// wantLargeBodies checks the bytes that large bodies take on disk, to within a tenth, and that they reserve no memory.
func wantLargeBodies(s *fixture.Stage, onDisk int) {
	s.T.Helper()
	disk := s.Node.Gauge("aquifer_large_bodies_disk_bytes")
	memory := s.Node.Gauge("aquifer_large_bodies_bytes") + s.Node.Gauge("aquifer_proxy_relay_bytes")
	if memory != 0 || disk < 0.9*float64(onDisk) || disk > 1.1*float64(onDisk) {
		s.T.Errorf("%v bytes are on disk and %v in memory, want %d on disk", disk, memory, onDisk)
	}
}

// withoutTempFiles makes the creation of temporary files fail.
func withoutTempFiles(t *testing.T) { t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing")) }

func TestSlowLargeResponsesDelayNoOtherJob(t *testing.T) {
	playTight(t, func(t *testing.T, s *fixture.Stage) {
		slow := s.Fleet.Target("slow.test")
		slow.Reply(nodetest.Text(strings.Repeat("x", 2<<20)).Announce(16 << 20).HangAfter(3 << 19))
		for range 3 {
			s.Submit(fixture.To(slow.URL("/")), fixture.Timeout(time.Minute))
		}
		time.Sleep(time.Second)
		wantLargeBodies(s, 3*3<<19)
		if health, err := s.Node.Client().Health(t.Context()); err != nil || health.Admission.DBBytes < 4<<20 {
			t.Errorf("the store's size lacks the files: %+v, %v", health.Admission, err)
		}
		body := fixture.Numbered(3 << 19)
		s.Target.Reply(nodetest.Text(body))
		id := s.Submit(fixture.Timeout(5 * time.Second))
		fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 1")
		if d := s.Receiver.Of(id); len(d) != 1 || d[0].Message.Body != body {
			t.Errorf("%d deliveries", len(d))
		}
		slow.Reply(nodetest.Text("done"))
	}, fixture.Takes(100, 3))
}

func TestLargeEventWaitsOnDiskUntilItsLastReaderEnds(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		body := fixture.Numbered(4 << 20)
		s.Target.Reply(nodetest.Text(body).Late(time.Second))
		id := s.Submit(fixture.NoWebhook)
		quitter := s.Open(id)
		reader := s.Open(id)
		defer reader.Close()
		url := s.Node.URL() + "/jobs/" + id + "/stream?observe=true"
		observe, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
		resp, err := s.Transport("observer.test").RoundTrip(observe)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = resp.Body.Close() }()
		observer := &fixture.Stream{R: bufio.NewReader(resp.Body)}
		time.Sleep(2 * time.Second)
		wantLargeBodies(s, len(body))
		quitter.Close()
		for _, st := range []*fixture.Stream{reader, observer} {
			events := st.Rest()
			if got := events[len(events)-1].Bytes(t); string(got) != body {
				t.Errorf("a stream got %d bytes", len(got))
			}
			time.Sleep(time.Second)
		}
		wantLargeBodies(s, 0)
	})
}

func TestLargeEventsWithoutDiskKeepTheMemoryOfTheirResponses(t *testing.T) {
	withoutTempFiles(t)
	playTight(t, func(t *testing.T, s *fixture.Stage) {
		body := fixture.Numbered(3 << 20)
		s.Target.Reply(nodetest.Text(body).Late(time.Second))
		var streams []*fixture.Stream
		for range 3 {
			st := s.Open(s.Submit(fixture.NoWebhook))
			defer st.Close()
			streams = append(streams, st)
		}
		time.Sleep(5 * time.Second)
		if held := s.Node.Gauge("aquifer_large_bodies_bytes"); held < float64(len(body)) {
			t.Errorf("%v bytes are reserved while no client reads", held)
		}
		for i, st := range streams {
			if events := st.Rest(); string(events[len(events)-1].Bytes(t)) != body {
				t.Errorf("stream %d lacks the whole body", i)
			}
		}
		time.Sleep(time.Second)
		wantLargeBodies(s, 0)
	})
}

// largeHeapOf returns the bytes of the live objects over 1 MiB that a function has allocated. The heap profile has them all.
func largeHeapOf(function string) (bytes int64) {
	for range 3 { // empties the pools, and updates the profile
		runtime.GC()
	}
	n, _ := runtime.MemProfile(nil, false)
	records := make([]runtime.MemProfileRecord, 2*n+100)
	n, _ = runtime.MemProfile(records, false)
	for _, r := range records[:n] {
		frames := runtime.CallersFrames(r.Stack())
		for more := r.InUseBytes() > 1<<20; more; {
			var frame runtime.Frame
			if frame, more = frames.Next(); strings.HasSuffix(frame.Function, function) {
				bytes += r.InUseBytes()
			}
		}
	}
	return bytes
}

func TestLargeWebhookWaitsOnDiskForItsReceiver(t *testing.T) {
	playTight(t, func(t *testing.T, s *fixture.Stage) {
		const size = 12 << 20
		s.Target.Reply(nodetest.Text(strings.Repeat("y", size)))
		arrived := make(chan struct{}, 1)
		respond := make(chan struct{})
		defer fixture.StartServer(t, s.Fleet, "slow.test", func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPost {
				http.NotFound(w, r)
				return
			}
			arrived <- struct{}{}
			<-respond
			_, _ = io.Copy(io.Discard, r.Body)
		})()
		id := s.Submit(func(sub *client.Submission) { sub.WebhookURL = "http://slow.test/" })
		<-arrived
		time.Sleep(time.Second)
		wantLargeBodies(s, size)
		held := largeHeapOf("webhook.Body")
		close(respond)
		if held != 0 {
			t.Errorf("%d bytes of the webhook are in memory", held)
		}
		fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 1")
		wantLargeBodies(s, 0)
	})
}

// The receiver rejects the unsigned delivery, and gets it again in the same attempt.
func TestLargeWebhookIsSentAgainAfterAHandshake(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		body := strings.Repeat("y", 1<<20)
		s.Target.Reply(nodetest.Text(body))
		s.Receiver.AnswerL8(always(nodetest.Status(http.StatusBadGateway)))
		s.Receiver.Reply(nodetest.Status(http.StatusBadGateway))
		id := s.Submit()
		time.Sleep(2 * time.Second)
		r := requireL8(s, s.Receiver.Server, true)
		fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 3")
		if got := r.payloads(); len(got) != 1 || !strings.Contains(got[0], body) {
			t.Errorf("%d deliveries were accepted, or one without the body", len(got))
		}
		wantLargeBodies(s, 0)
	})
}
