package web_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const downloadBytes = 24 << 20

// webService has an endless event stream at /events, a large file at /download and an error at /busy. At any other path it responds
// with the size of the request's body.
type webService struct{ streams, busy atomic.Int64 }

func (b *webService) serve(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/events":
		b.streams.Add(1)
		defer b.streams.Add(-1)
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, "data: hello\n\n")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	case "/download":
		_, _ = w.Write(make([]byte, downloadBytes))
	case "/busy":
		b.busy.Add(1)
		_, _ = r.Body.Read(make([]byte, 1))
		http.Error(w, "busy", http.StatusTooManyRequests)
	case "/hang":
		<-r.Context().Done()
	default:
		n, err := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, "read ", n, " ", err)
	}
}

func playService(t *testing.T, route string, scene func(*testing.T, *fixture.Stage, *webService), edit ...func(*node.Config)) {
	t.Helper()
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", max_concurrent: 1, `+route+`}}`, func(t *testing.T, s *fixture.Stage) {
		b := new(webService)
		defer fixture.StartServer(t, s.Fleet, "web.test", b.serve)()
		scene(t, s, b)
	}, edit...)
}

var oneServerAndPool = []string{`url: "http://web.test"`, `urls: ["http://web.test"]`}

func TestStandingStreamHasNoSlotAndNoTimeout(t *testing.T) {
	for _, route := range oneServerAndPool {
		playService(t, route+", timeout: 5", func(t *testing.T, s *fixture.Stage, b *webService) {
			streams := []*fixture.ViaCall{
				s.CallPort("GET", "/events"),
				s.CallPort("GET", "/events"),
				s.StartViaRequest("GET", "/via/api/events", "", "Mcp-Session-Id", "s"),
				s.StartViaRequest("POST", "/via/api/events", `{"method":"subscriptions/listen"}`, "Mcp-Protocol-Version", "2026-07-28"),
			}
			time.Sleep(time.Minute)
			s.CallPort("GET", "/events").Want(t, 429, "route_streams")
			s.CallPort("GET", "/").Want(t, 200, "")
			if c := s.StartViaRequest("GET", "/via/api/events", "").Wait(); c.Err == nil || c.Took > 10*time.Second {
				t.Errorf("any other stream under /via/ ended with %v after %v, want the timeout", c.Err, c.Took)
			}
			streams[0].HangUp()
			time.Sleep(time.Second)
			if open := b.streams.Load(); open != 3 {
				t.Errorf("%s: the backend has %d streams, want 3", route, open)
			}
			if took := s.Node.Stop(); took > 10*time.Second {
				t.Errorf("the shutdown took %v", took)
			}
			for _, c := range streams {
				if c.Wait().Body != "data: hello\n\n" {
					t.Errorf("a stream has %q", c.Body)
				}
			}
		}, func(c *node.Config) { c.WebSocket.MaxClientConnections = 2 })
	}
}

func TestNodeThatRelaysAStandingStreamStopsPromptly(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		defer fixture.StartServer(t, r.Fleet, "web.test", new(webService).serve)()
		r.EnterBesideOwner()
		stream := r.CallPort("GET", "/events")
		r.CallPort("GET", "/").Want(t, 200, "")
		if took := r.Node.Stop(); took > 15*time.Second || stream.Wait().Body == "" {
			t.Errorf("the shutdown took %v, and the stream has %q", took, stream.Body)
		}
	}, fixture.OwnPort(node.Route{URLs: "http://web.test", MaxConcurrent: 2}))
}

// pauseFor is an empty reader that takes its time.
type pauseFor time.Duration

func (p pauseFor) Read([]byte) (int, error) {
	time.Sleep(time.Duration(p))
	return 0, io.EOF
}

func TestLargeUploadIsSentOnce(t *testing.T) {
	megabytes := func(n int) io.Reader { return bytes.NewReader(make([]byte, n<<20)) }
	withPause := func(d time.Duration) io.Reader { return io.MultiReader(megabytes(2), pauseFor(d), megabytes(2)) }
	playService(t, `urls: ["http://web.test:81", "http://web.test"], timeout: 5`, func(t *testing.T, s *fixture.Stage, b *webService) {
		base := "http://" + s.RoutePort()
		for range 2 { // one of them meets the closed port first
			s.StartCallTo("PUT", base, megabytes(33)).Want(t, 200, fmt.Sprint("read ", 33<<20, " <nil>"))
		}
		s.StartCallTo("PUT", s.Node.URL()+"/via/api/", megabytes(33)).Want(t, 413, "max_body")
		s.StartCallTo("PUT", base, withPause(30*time.Second)).Want(t, 200, fmt.Sprint("read ", 4<<20, " <nil>"))
		s.CallPort("GET", "/hang").Want(t, 504, "5s")

		broken := s.StartCallTo("PUT", base, withPause(2*time.Minute)).Want(t, 400, "pause")
		time.Sleep(2 * time.Minute)
		s.StartViaRequest("POST", "/jobs/"+broken.ID()+"/redrive", "").Want(t, 409, "")

		s.StartCallTo("PUT", base+"/busy", megabytes(8)).Want(t, 429, "busy")
		if sent := b.busy.Load(); sent != 1 {
			t.Errorf("the rejected upload was sent %d times", sent)
		}
	})
	playService(t, `url: "http://web.test", max_body: 3MB`, func(t *testing.T, s *fixture.Stage, _ *webService) {
		s.StartCallTo("PUT", "http://"+s.RoutePort(), megabytes(4)).Want(t, 413, "max_body")
	})
}

func TestSlowBodyOfUnknownLengthStreams(t *testing.T) {
	playService(t, `url: "http://web.test"`, func(t *testing.T, s *fixture.Stage, _ *webService) {
		var lines []io.Reader
		for range 6 {
			lines = append(lines, strings.NewReader("line\n"), pauseFor(20*time.Second))
		}
		s.StartCallTo("PUT", "http://"+s.RoutePort(), io.MultiReader(lines...)).Want(t, 200, "read 30 <nil>")
	})
}

func TestDrainingNodeMovesUnsentUploads(t *testing.T) {
	const size = 2 << 20
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		defer fixture.StartServer(t, r.Fleet, "web.test", new(webService).serve)()
		r.Node = r.EnterBesideOwner()
		base := "http://" + r.RoutePort()
		upload := func(size int) *fixture.ViaCall {
			return r.StartCallTo("PUT", base, bytes.NewReader(make([]byte, size)))
		}
		holdsSlot := r.CallPort("GET", "/hang")
		time.Sleep(5 * time.Second)
		waiting := upload(size)
		chunked := r.StartCallTo("PUT", base, io.MultiReader(bytes.NewReader(make([]byte, size))))
		time.Sleep(time.Second)

		stopped := make(chan time.Duration, 1)
		go func() { stopped <- r.Node.Stop() }()
		time.Sleep(time.Second)
		late := upload(size)
		upload(33<<20).Want(t, 503, "draining")
		time.Sleep(time.Second)
		holdsSlot.HangUp()
		for _, c := range []*fixture.ViaCall{waiting, chunked, late} {
			c.Want(t, 200, fmt.Sprint("read ", size, " <nil>"))
		}
		<-stopped
	}, fixture.OwnPort(node.Route{URLs: "http://web.test", MaxConcurrent: 1}))
}

func TestUploadBesideABusyOwnerGetsASlot(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		defer fixture.StartServer(t, r.Fleet, "web.test", func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			time.Sleep(time.Second)
		})()
		r.EnterBesideOwner()
		var backlog []*fixture.ViaCall
		for range 60 {
			backlog = append(backlog, r.CallPort("GET", "/"))
		}
		time.Sleep(5 * time.Second)
		c := r.StartCallTo("PUT", "http://"+r.RoutePort(), bytes.NewReader(make([]byte, 2<<20)), "Authorization", "Bearer other")
		if took := c.Want(t, 200, "").Took; took > 20*time.Second {
			t.Errorf("another user's upload took %v", took)
		}
		for _, c := range backlog {
			c.Want(t, 200, "")
		}
	}, fixture.OwnPort(node.Route{URLs: "http://web.test", MaxConcurrent: 1}))
}

func TestRouteListHasThePort(t *testing.T) {
	playService(t, `url: "http://web.test"`, func(t *testing.T, s *fixture.Stage, _ *webService) {
		s.StartViaRequest("GET", "/routes", "").Want(t, 200, `"listen":":3000"`)
	})
}

func TestPausedReaderIsCutOnlyForItsSlot(t *testing.T) {
	for _, route := range oneServerAndPool {
		playService(t, route, func(t *testing.T, s *fixture.Stage, _ *webService) {
			download := func(url string, meanwhile func()) int64 {
				resp, err := (&http.Client{Transport: s.Transport("reader.test")}).Get(url + "/download")
				if err != nil {
					t.Fatal(err)
				}
				defer resp.Body.Close()
				time.Sleep(2 * time.Minute)
				meanwhile()
				n, _ := io.Copy(io.Discard, resp.Body)
				return n
			}
			for _, url := range []string{"http://" + s.RoutePort(), s.Node.URL() + "/via/api"} {
				if n := download(url, func() {}); n != downloadBytes {
					t.Errorf("%s: a lone reader got %d bytes", url, n)
				}
				var other *fixture.ViaCall
				n := download(url, func() { other = s.CallPort("GET", "/").Want(t, 200, "") })
				if n == downloadBytes || other.Took > time.Second {
					t.Errorf("%s: the reader got %d bytes, and another call took %v", url, n, other.Took)
				}
			}
			if logged := strings.Count(strings.Join(s.Node.Log(), "\n"), "other calls wait for its slot"); logged != 2 {
				t.Errorf("%s: the log has %d cuts, want 2", route, logged)
			}
		})
	}
}
