package web_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// sleepByPath takes as long as the path says, such as /3s.
func sleepByPath(w http.ResponseWriter, r *http.Request) {
	d, _ := time.ParseDuration(r.URL.Path[1:])
	select {
	case <-time.After(d):
		fmt.Fprint(w, "done")
	case <-r.Context().Done():
	}
}

// stopUnderLoad stops the node while four clients post to its port. Each must get only 200 until its connection is refused. The
// results are the times from the start of the shutdown to the first refusal and to its end.
func stopUnderLoad(s *fixture.Stage) (refused, stopped time.Duration) {
	start := time.Now().Add(time.Second)
	client := &http.Client{Transport: s.Transport("visitor.test")}
	var clients sync.WaitGroup
	var first sync.Once
	for range 4 {
		clients.Go(func() {
			for {
				sent := time.Since(start)
				// With whole milliseconds, a client may connect at the instant when the port closes, which resets the connection.
				resp, err := client.Post("http://"+s.RoutePort()+"/190.001ms", "text/plain", strings.NewReader("form"))
				if err != nil {
					first.Do(func() { refused = sent })
					if !strings.Contains(err.Error(), "refused") {
						s.T.Errorf("at %v: %v", sent, err)
					}
					return
				}
				body, _ := io.ReadAll(resp.Body)
				if string(body) != "done" || resp.Close != (sent > 0) {
					s.T.Errorf("at %v: %s %s, closes: %v", sent, resp.Status, body, resp.Close)
					return
				}
			}
		})
	}
	time.Sleep(time.Until(start))
	stopped = s.Node.Stop()
	clients.Wait()
	return refused, stopped
}

var smallSite = fixture.OwnPort(node.Route{URLs: "http://web.test", MaxConcurrent: 4})

func TestSingleNodeServesItsSiteUntilItStops(t *testing.T) {
	for name, c := range map[string]struct {
		older, newer string
		stopsBy      time.Duration
	}{
		"only brief requests":   {"/0s", "", 2 * time.Second},
		"an older long request": {"/9s", "", 10 * time.Second},
		"a newer long request":  {"/9s", "/10s", 19 * time.Second},
		"an endless request":    {"/1h", "", 27 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				defer fixture.StartServer(t, s.Fleet, "web.test", sleepByPath)()
				older := s.CallPort("GET", c.older)
				if c.newer != "" {
					time.AfterFunc(8*time.Second, func() { s.CallPort("GET", c.newer).Want(t, 200, "done") })
				}
				if refused, stopped := stopUnderLoad(s); stopped-refused > time.Second || stopped > c.stopsBy {
					t.Errorf("the port closed after %v, and the node stopped after %v", refused, stopped)
				}
				if older.Wait(); c.older != "/1h" {
					older.Want(t, 200, "done")
				}
			}, smallSite)
		})
	}
}

func TestMemberServesItsSiteUntilABalancerHasNoticed(t *testing.T) {
	for _, stopsOwner := range []bool{false, true} {
		fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
			defer fixture.StartServer(t, r.Fleet, "web.test", sleepByPath)()
			other := r.EnterBesideOwner()
			if stopsOwner {
				r.Node, other = other, r.Node
			}
			if refused, stopped := stopUnderLoad(r.Stage); refused < 10*time.Second || stopped > 12*time.Second {
				t.Errorf("the port closed after %v, and the node stopped after %v", refused, stopped)
			}

			r.Node = other
			r.CallPort("GET", "/9s")
			if refused, stopped := stopUnderLoad(r.Stage); refused < 8*time.Second || stopped > 13*time.Second { // it still tries a handoff
				t.Errorf("the last member closed its port after %v, and stopped after %v", refused, stopped)
			}
		}, smallSite)
	}
}

func TestAcceptedConnectionIsServedAfterItsPortHasClosed(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "web.test", sleepByPath)()
		visitor, start := s.Net.Machine("visitor.test").Process(), time.Now()
		conn, err := visitor.Dial(t.Context(), "tcp", s.RoutePort())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		s.Node.Leave()
		for s.CallPort("GET", "/10ms").Wait().Err == nil {
			time.Sleep(time.Millisecond)
		}
		fmt.Fprint(conn, "POST /1s HTTP/1.1\r\nHost: site\r\n\r\n")
		if response, _ := io.ReadAll(conn); !strings.HasSuffix(string(response), "done") {
			t.Errorf("got %q", response)
		}
		s.Node.Left(start)
	}, smallSite)
}

// slowSite has long polls, reports, exports and uploads of 12 s, downloads that begin after 2 s and end after 12 s, and sleepByPath.
func slowSite(w http.ResponseWriter, r *http.Request) {
	switch {
	case strings.HasPrefix(r.URL.Path, "/poll/"), r.URL.Path == "/updates", r.URL.Path == "/report":
		r.URL.Path = "/12s"
	case r.URL.Path == "/export":
		w.Header().Set("Content-Disposition", "attachment; filename=orders.csv")
		r.URL.Path = "/12s"
	case r.URL.Path == "/download":
		time.Sleep(2 * time.Second)
		fmt.Fprint(w, strings.Repeat("x", 4<<20))
		r.URL.Path = "/10s"
	}
	sleepByPath(w, r)
}

// keepCalling has a client repeat a request until one fails, and returns the last. Each %d in the path or a header becomes a cursor.
func keepCalling(s *fixture.Stage, method, path string, headers ...string) <-chan *fixture.ViaCall {
	last := make(chan *fixture.ViaCall, 1)
	go func() {
		var served *fixture.ViaCall
		for i := 0; ; i++ {
			var filled []string
			for _, text := range append([]string{path}, headers...) {
				filled = append(filled, strings.ReplaceAll(text, "%d", fmt.Sprint(i)))
			}
			c := s.CallPort(method, filled[0], filled[1:]...).Wait()
			if c.Status != 0 || !strings.Contains(c.Err.Error(), "refused") {
				served = c
			}
			if c.Err != nil || c.Status != http.StatusOK {
				last <- served
				return
			}
		}
	}()
	return last
}

func TestLongPollsDoNotKeepThePortClosed(t *testing.T) {
	for slots, path := range map[int]string{0: "/poll/%d?wait=12", 7: "/poll/%d?wait=12", 8: "/12s?transport=polling&t=%d"} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			defer fixture.StartServer(t, s.Fleet, "web.test", slowSite)()
			var polls []<-chan *fixture.ViaCall
			for range 3 {
				polls = append(polls, keepCalling(s, "GET", path))
				time.Sleep(3 * time.Second)
			}
			if refused, stopped := stopUnderLoad(s); stopped-refused > time.Second {
				t.Errorf("the port closed after %v, and the node stopped after %v", refused, stopped)
			}
			for _, last := range polls {
				if c := <-last; c.Status != http.StatusOK && (c.Status != http.StatusServiceUnavailable || c.Header.Get("Retry-After") == "") {
					t.Errorf("a poll got %d %v, error %v", c.Status, c.Header, c.Err)
				}
			}
		}, fixture.OwnPort(node.Route{URLs: "http://web.test", MaxConcurrent: slots}))
	}
}

func TestOnlyLongPollsEndEarly(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "web.test", slowSite)()
		poll := keepCalling(s, "GET", "/poll/%d")
		others := []<-chan *fixture.ViaCall{
			keepCalling(s, "POST", "/poll/%d"), keepCalling(s, "GET", "/download"),
			keepCalling(s, "GET", "/export"), keepCalling(s, "GET", "/updates", "Authorization", "Bearer user-%d"),
			keepCalling(s, "GET", "/poll/%d", "Sec-Fetch-Mode", "navigate", "Sec-Fetch-Dest", "document", "Accept", "text/html"),
		}
		time.Sleep(11 * time.Second)
		s.Node.Stop()
		(<-poll).Want(t, http.StatusServiceUnavailable, "draining")
		for _, last := range others {
			(<-last).Want(t, http.StatusOK, "done")
		}
	}, fixture.OwnPort(node.Route{URLs: "http://web.test", MaxConcurrent: 10}))
}

func TestRepeatedSlowReportFinishesAtAShutdown(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "web.test", slowSite)()
		report := keepCalling(s, "GET", "/report?page=%d")
		time.Sleep(11 * time.Second)
		s.Node.Stop()
		(<-report).Want(t, http.StatusOK, "done")
	}, smallSite)
}
