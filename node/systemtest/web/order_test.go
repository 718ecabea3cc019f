package web_test

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const orderedTime = 100 * time.Millisecond

// playOrdered runs a scene with two backends on which each request but /slow takes orderedTime. paths returns what they have received.
func playOrdered(t *testing.T, settings string, scene func(t *testing.T, s *fixture.Stage, paths func() []string)) {
	t.Helper()
	file := fmt.Sprintf(`routes: {api: {api: http, urls: ["http://a.test", "http://b.test"], %s}}`, settings)
	fixture.PlayFile(t, file, func(t *testing.T, s *fixture.Stage) {
		var mu sync.Mutex
		var paths []string
		backend := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/" {
				mu.Lock()
				paths = append(paths, r.URL.RequestURI())
				mu.Unlock()
				time.Sleep(orderedTime)
			}
			if r.URL.Path == "/slow" {
				time.Sleep(30 * orderedTime)
			}
		})
		defer fixture.StartServer(t, s.Fleet, "a.test", backend)()
		defer fixture.StartServer(t, s.Fleet, "b.test", backend)()
		scene(t, s, func() []string {
			mu.Lock()
			defer mu.Unlock()
			return slices.Clone(paths)
		})
	})
}

var oneAtATime = []string{"sticky: true, max_concurrent: 1", `max_concurrent: 4, users: {"*": {max_concurrent: 1}}`}

// The saves wait for over a second, and arrive faster than they end.
func TestWebSavesKeepTheirOrder(t *testing.T) {
	for _, settings := range oneAtATime {
		playOrdered(t, settings, func(t *testing.T, s *fixture.Stage, paths func() []string) {
			want := []string{"/slow"}
			var saves sync.WaitGroup
			first := s.StartViaRequest("PUT", "/via/api/slow", "text", "X-Aqueduct-User-ID", "ada")
			saves.Go(func() { first.Wait() })
			time.Sleep(orderedTime)
			for n := range 60 {
				want = append(want, fmt.Sprintf("/%c/doc?save=%d", 'a'+n%7, n))
				save := s.StartViaRequest("PUT", "/via/api"+want[n+1], "text", "X-Aqueduct-User-ID", "ada")
				saves.Go(func() { save.Wait() })
				time.Sleep(orderedTime / 3)
			}
			if saves.Wait(); !slices.Equal(paths(), want) {
				t.Errorf("%s: the backends got %v", settings, paths())
			}
		})
	}
}

func TestWritesOfAnAPIKeyKeepTheirOrderOnlyWithinACollection(t *testing.T) {
	for _, c := range []struct {
		agent, path string
		passes      bool
	}{{"curl/8", "/v1/notes", true}, {"curl/8", "/v1/exports/7/cancel", false}, {"Mozilla/5.0", "/v1/notes", false},
		{"Mozilla/5.0 (Linux) PowerShell/7.4.1", "/v1/notes", true}} {
		playOrdered(t, "max_concurrent: 1", func(t *testing.T, s *fixture.Stage, paths func() []string) {
			var writes sync.WaitGroup
			for _, path := range append(slices.Repeat([]string{"/v1/exports"}, 30), c.path) {
				call := s.StartViaRequest("POST", "/via/api"+path, "text", "Authorization", "Bearer ada", "User-Agent", c.agent)
				writes.Go(func() { call.Wait() })
				time.Sleep(time.Millisecond)
			}
			writes.Wait()
			if position := slices.Index(paths(), c.path); c.passes && position > 6 || !c.passes && position < 29 {
				t.Errorf("the POST of %s to %s followed %d of 30 older ones", c.agent, c.path, position)
			}
		})
	}
}

func TestWebClientsOfOneUserTakeTurns(t *testing.T) {
	for _, settings := range oneAtATime {
		playOrdered(t, settings, func(t *testing.T, s *fixture.Stage, _ func() []string) {
			var clients sync.WaitGroup
			for range 6 {
				clients.Go(func() {
					for range 10 {
						if call := s.StartViaRequest("GET", "/via/api/page", "", "X-Aqueduct-User-ID", "ada").Wait(); call.Took > 15*orderedTime {
							t.Errorf("%s: a page took %v", settings, call.Took)
						}
					}
				})
			}
			clients.Wait()
		})
	}
}

func TestWebOverloadOfOneUserKeepsUsefulWork(t *testing.T) {
	for _, method := range []string{"GET", "POST"} {
		t.Run(method, func(t *testing.T) { expectUsefulWork(t, method) })
	}
}

func expectUsefulWork(t *testing.T, method string) {
	for _, settings := range oneAtATime {
		playOrdered(t, settings, func(t *testing.T, s *fixture.Stage, _ func() []string) {
			var served atomic.Int64
			var clients sync.WaitGroup
			for range 600 { // 20 s at three times the capacity
				call := s.StartViaRequest(method, "/via/api/page", "", "X-Aqueduct-User-ID", "ada")
				patience := time.AfterFunc(2*time.Second, call.HangUp)
				clients.Go(func() {
					if call.Wait(); patience.Stop() {
						served.Add(1)
					}
				})
				time.Sleep(orderedTime / 3)
			}
			if clients.Wait(); served.Load() < 170 {
				t.Errorf("%s: %d of 200 responses reached a client", settings, served.Load())
			}
		})
	}
}

func TestWebToolPassesItsUsersOtherTools(t *testing.T) {
	playOrdered(t, "max_concurrent: 1", func(t *testing.T, s *fixture.Stage, _ func() []string) {
		const body = `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":%q}}`
		var searches sync.WaitGroup
		for range 30 {
			call := s.StartViaRequest("POST", "/via/api/mcp", fmt.Sprintf(body, "search"))
			searches.Go(func() { call.Wait() })
		}
		time.Sleep(orderedTime / 2)
		if call := s.StartViaRequest("POST", "/via/api/mcp", fmt.Sprintf(body, "add")).Wait(); call.Took > 5*orderedTime {
			t.Errorf("the other tool took %v", call.Took)
		}
		searches.Wait()
	})
}
