package egress

import (
	"context"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/netutil"

	"github.com/aquifer-fleet/aquifer/internal/network/hangup"
)

// workerHost gives each connection a worker until it is closed. A request takes the time in its query.
type workerHost struct {
	*memHost
	t *testing.T
}

func withWorkerHost(t *testing.T, workers int, name string, test func(h workerHost, c *Client)) {
	synctest.Test(t, func(t *testing.T) {
		const backlog = 100
		h := workerHost{newMemHost(), t}
		h.accepted = make(chan net.Conn, backlog)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			cost, _ := time.ParseDuration(r.URL.RawQuery)
			time.Sleep(cost)
			w.Header().Set("Server", name)
		})}
		go server.Serve(netutil.LimitListener(h, workers))
		defer server.Close()
		defer close(h.done)
		test(h, h.newClient())
	})
}

func (h workerHost) newClient() *Client {
	return client(h.t, Config{Dial: func(ctx context.Context, _, _ string) (net.Conn, error) { return h.dial(ctx) }})
}

// get fails the test if a request waits for a worker for over a second. A nil web makes it a probe or a model call.
func (h workerHost) get(c *Client, cost time.Duration, web *hangup.Watch) {
	r := Request{Method: "GET", URL: "http://site.test/?" + cost.String(), HangUp: web, Deadline: time.Now().Add(cost + time.Second)}
	if _, _, err := fetch(h.t.Context(), c, r); err != nil {
		h.t.Error(err)
	}
}

// browse runs a loop of web requests for each cost, and returns the number of new connections.
func (h workerHost) browse(c *Client, length time.Duration, costs ...time.Duration) int {
	var loops sync.WaitGroup
	before, end := len(h.pipes), time.Now().Add(length)
	for _, cost := range costs {
		loops.Go(func() {
			for time.Now().Before(end) {
				h.get(c, cost, new(hangup.Watch))
			}
		})
		synctest.Wait()
	}
	loops.Wait()
	return len(h.pipes) - before
}

const pageTime = 50 * time.Millisecond

func TestNewConnectionGetsAPinnedWorker(t *testing.T) {
	for name, length := range map[string]time.Duration{"idle": pageTime, "reused": 5 * time.Second} {
		t.Run(name, func(t *testing.T) {
			withWorkerHost(t, 2, "", func(h workerHost, c *Client) {
				h.browse(c, length, pageTime, pageTime, pageTime)
				time.Sleep(pinningMemory / 2)
				if dials := h.browse(c, 10*pageTime, pageTime); dials != 10 {
					h.t.Errorf("%d connections for 10 requests after one has starved", dials)
				}
				time.Sleep(pinningMemory)
				if dials := h.browse(c, 10*pageTime, pageTime); dials != 1 {
					h.t.Errorf("%d connections long afterwards, want 1", dials)
				}
			})
		})
	}
}

func TestProbeLeavesApachesWorkerToAnotherNode(t *testing.T) {
	withWorkerHost(t, 1, "Apache/2.4.62 (Debian)", func(h workerHost, c *Client) {
		h.get(c, 0, nil)
		h.get(h.newClient(), 0, nil)
	})
}

func TestBusyApacheDoesNotExhaustLocalPorts(t *testing.T) {
	withWorkerHost(t, 1, "Apache", func(h workerHost, c *Client) {
		if dials := h.browse(c, time.Second, time.Millisecond); dials < 250 || dials > 501 {
			h.t.Errorf("%d connections for 1,000 requests in a second, want 250 and a burst of up to 250", dials)
		}
	})
}

func TestSlowRequestsKeepConnectionsInUse(t *testing.T) {
	withWorkerHost(t, 100, "", func(h workerHost, c *Client) {
		if dials := h.browse(c, 30*time.Second, pageTime, 3*time.Second); dials > 8 {
			h.t.Errorf("%d connections for 610 requests, want only those of one trial", dials)
		}
	})
}

func TestModelCallStartsNoTrial(t *testing.T) {
	withWorkerHost(t, 100, "", func(h workerHost, c *Client) {
		go h.get(c, time.Second, nil)
		synctest.Wait()
		if dials := h.browse(c, 2*time.Second, pageTime); dials != 1 {
			h.t.Errorf("%d connections beside a model call, want 1", dials)
		}
	})
}

// Puma accepts a new connection now and then, so the waits grow gradually.
func TestOvertakenConnectionDoesNotExcuseALongerWait(t *testing.T) {
	withWorkerHost(t, 100, "", func(h workerHost, c *Client) {
		go h.get(c, 3*pageTime, new(hangup.Watch))
		go h.get(c, 6*pageTime, new(hangup.Watch))
		synctest.Wait()
		if dials := h.browse(c, 20*pageTime, pageTime); dials < 10 {
			h.t.Errorf("%d connections for 20 requests, want reuse to end", dials)
		}
	})
}
