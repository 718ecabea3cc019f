package web_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const exportTime = 6 * time.Second

// exportService is like Node.js: it closes the connection at a hang-up, and works on.
type exportService struct {
	mu                     sync.Mutex
	running, most, started int // exports
}

func (b *exportService) count(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.running += n
	b.most, b.started = max(b.most, b.running), b.started+max(n, 0)
}

func (b *exportService) totals() (most, started int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.most, b.started
}

func (b *exportService) serve(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/orders/export":
		done := make(chan struct{})
		b.count(1)
		time.AfterFunc(exportTime, func() {
			b.count(-1)
			close(done)
		})
		select {
		case <-done:
		case <-r.Context().Done():
			panic(http.ErrAbortHandler)
		}
	case "/film":
		if r.Header.Get("Range") == "" {
			_, _ = w.Write(make([]byte, 4<<20))
		}
	case "/search":
		time.Sleep(500 * time.Millisecond)
	}
}

func playExports(t *testing.T, keys string, scene func(*testing.T, *fixture.Stage, *exportService)) {
	t.Helper()
	for _, route := range oneServerAndPool {
		t.Run(route, func(t *testing.T) {
			fixture.PlayFile(t, `routes: {api: {listen: ":3000", `+keys+route+`}}`, func(t *testing.T, s *fixture.Stage) {
				b := new(exportService)
				defer fixture.StartServer(t, s.Fleet, "web.test", b.serve)()
				scene(t, s, b)
			})
		})
	}
}

// loopExports runs eight scripts of the given number of users, until stop is called.
func loopExports(s *fixture.Stage, users int, patience time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(s.T.Context())
	var scripts sync.WaitGroup
	for i := range 8 {
		scripts.Go(func() {
			for ctx.Err() == nil {
				c := s.CallPort("GET", "/orders/export", "X-Aqueduct-User-Id", fmt.Sprint("script-", i%users))
				time.AfterFunc(patience, c.Cancel)
				c.Wait()
			}
		})
	}
	return func() {
		cancel()
		scripts.Wait()
		time.Sleep(2 * exportTime)
	}
}

func wantFourExportsAtOnce(s *fixture.Stage, b *exportService) {
	stop := loopExports(s, 8, 2*time.Second)
	time.Sleep(time.Minute)
	stop()
	if most, started := b.totals(); most != 4 || started < 30 {
		s.T.Errorf("%d exports have started, up to %d at once", started, most)
	}
}

func TestLimitHoldsForWorkThatOutlastsItsConnection(t *testing.T) {
	playExports(t, "max_concurrent: 4, ", func(_ *testing.T, s *fixture.Stage, b *exportService) { wantFourExportsAtOnce(s, b) })
}

func TestLimitHoldsForWorkThatOutlastsItsConnectionInACluster(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		b := new(exportService)
		defer fixture.StartServer(t, r.Fleet, "web.test", b.serve)()
		time.Sleep(10 * time.Second) // until the nodes have counted each other
		r.EnterBesideOwner()
		wantFourExportsAtOnce(r.Stage, b)
	}, fixture.OwnPort(node.Route{URLs: "http://web.test", MaxConcurrent: 4}))
}

func TestLongRequestsLeaveASlotOnlyWhileShortOnesKeepComing(t *testing.T) {
	playExports(t, "max_concurrent: 4, ", func(t *testing.T, s *fixture.Stage, b *exportService) {
		defer loopExports(s, 1, time.Minute)()
		time.Sleep(2 * exportTime)
		for i := range 30 {
			if c := s.CallPort("GET", "/page", "X-Aqueduct-User-Id", "bob").Want(t, 200, ""); i > 0 && c.Took > 100*time.Millisecond {
				t.Errorf("page %d took %v", i, c.Took)
			}
			time.Sleep(700 * time.Millisecond)
		}
		_, before := b.totals()
		for end := time.Now().Add(10 * exportTime); time.Now().Before(end); time.Sleep(time.Second) {
			s.CallPort("GET", "/page", "X-Aqueduct-User-Id", "script-0").Want(t, 200, "")
		}
		if _, after := b.totals(); after-before < 38 {
			t.Errorf("beside their own user's short requests, %d of 40 exports have started", after-before)
		}
	})
}

func TestPausedDownloadsAllStartAndFinish(t *testing.T) {
	playExports(t, "health_path: /, ", func(t *testing.T, s *fixture.Stage, _ *exportService) {
		s.CallPort("GET", "/film", "Range", "bytes=0-0").Want(t, 200, "")
		var viewers sync.WaitGroup
		for i := range 12 {
			time.Sleep(400 * time.Millisecond)
			viewers.Go(func() {
				start := time.Now()
				resp, err := (&http.Client{Transport: s.Transport(fmt.Sprint("viewer-", i))}).Get("http://" + s.RoutePort() + "/film")
				if err != nil {
					t.Error(err)
					return
				}
				defer resp.Body.Close()
				waited := time.Since(start)
				time.Sleep(20 * time.Second)
				if _, err := io.Copy(io.Discard, resp.Body); err != nil || waited > time.Second {
					t.Errorf("film %d began after %v, and ended with %v", i, waited, err)
				}
			})
		}
		viewers.Wait()
	})
}

func TestNamedBotIsOneUserAtAllItsAddresses(t *testing.T) {
	playExports(t, "max_concurrent: 4, anonymous: true, trusted_proxies: [0.0.0.0/0], ", func(t *testing.T, s *fixture.Stage, _ *exportService) {
		var visits []*fixture.ViaCall
		for i := range 600 {
			path := fmt.Sprint("/search?q=", i)
			crawl := s.CallPort("GET", path, "X-Forwarded-For", fmt.Sprint("198.18.0.", i%100), "User-Agent", "Mozilla/5.0 (compatible; ExampleBot/1.0)")
			time.AfterFunc(8*time.Second, crawl.Cancel)
			if i > 300 && i%25 == 0 {
				visits = append(visits, s.CallPort("GET", path, "X-Forwarded-For", fmt.Sprint("192.0.2.", i/25), "User-Agent", "Mozilla/5.0 (X11)"))
			}
			time.Sleep(40 * time.Millisecond)
		}
		time.Sleep(10 * time.Second)
		for _, c := range visits {
			if c.Want(t, 200, ""); c.Took > 3*time.Second {
				t.Errorf("a first visit took %v", c.Took)
			}
		}
	})
}
