package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

const (
	avoidWithin   = 3 * time.Second // peers must work around a sick node after this time
	respondWithin = 2 * time.Second
	probeCount    = 30
	probeInterval = 200 * time.Millisecond
)

// countingBackend counts the requests for each key. It takes two seconds for a key with slowSuffix.
type countingBackend struct {
	url  string
	stop func() error

	mu   sync.Mutex // guards runs
	runs map[string]int
}

func newCountingBackend() (*countingBackend, error) {
	ln, err := listen("127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	b := &countingBackend{url: "http://" + ln.Addr().String(), runs: make(map[string]int)}
	b.stop = serve(ln, b)
	return b, nil
}

func (b *countingBackend) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	key := r.URL.Query().Get("key")
	b.mu.Lock()
	b.runs[key]++
	b.mu.Unlock()
	if has(key, slowSuffix) {
		ctxtime.Sleep(r.Context(), 2*time.Second)
	}
}

// ran returns how many of a series' keys have run at least the given number of times.
func (b *countingBackend) ran(s *series, times int) (keys int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range probeCount {
		if b.runs[s.key(i)] >= times {
			keys++
		}
	}
	return keys
}

// series is probeCount similar requests of the sick node's tenants, which all go to a healthy peer.
type series struct {
	name   string
	path   string
	method string // of the job; empty for a page
	delay  time.Duration
	// mayDefer allows a prompt 503, because a silent node may have the idempotency key.
	mayDefer bool

	ids []string // of the jobs, after submitAll
}

func jobSeries(name string, delay time.Duration) *series {
	return &series{name: name, path: "/jobs", method: http.MethodPost, delay: delay}
}

func (s *series) key(i int) string { return s.name + "-" + strconv.Itoa(i) }

// send sends one request of a series. It returns an error unless the request succeeded.
func (c *sickCluster) send(ctx context.Context, s *series, i int) (resp harness.Response, err error) {
	req := harness.Request{Method: http.MethodGet, URL: "http://" + c.peer.Addr + s.path}
	if s.method != "" {
		fields := map[string]any{
			"user_id": c.owned.tenants[i%batchTenants], "idempotent_key": s.key(i), "method": s.method, "url": c.backend.url + "/?key=" + s.key(i),
		}
		if s.delay > 0 {
			fields["delay_ms"] = s.delay.Milliseconds()
		}
		req.Method = http.MethodPost
		if req.Body, err = json.Marshal(fields); err != nil {
			return resp, err
		}
	}
	resp, err = req.Send(ctx, c.http, callTimeout)
	if err == nil && (resp.Status/100 != 2 || bytes.Contains(resp.Body, []byte("event: failed"))) {
		err = fmt.Errorf("%s: status %d: %s", s.key(i), resp.Status, resp.Body)
	}
	return resp, err
}

func (c *sickCluster) submitAll(s *series) step {
	return func(ctx context.Context) error {
		for i := range probeCount {
			var accepted struct {
				ID string `json:"job_id"`
			}
			resp, err := c.send(ctx, s, i)
			if err != nil {
				return err
			}
			if err := json.Unmarshal(resp.Body, &accepted); err != nil {
				return err
			}
			s.ids = append(s.ids, accepted.ID)
		}
		return nil
	}
}

// probe sends each request of a series once, at a steady rate, and expects prompt successes.
func (c *sickCluster) probe(s *series) step {
	return func(ctx context.Context) error {
		var (
			clients  sync.WaitGroup
			mu       sync.Mutex // guards the variables below
			bad      int
			statuses = make(map[int]int)
		)
		for i := range probeCount {
			clients.Go(func() {
				limited, cancel := context.WithTimeout(ctx, respondWithin)
				defer cancel()
				resp, err := c.send(limited, s, i)
				mu.Lock()
				defer mu.Unlock()
				statuses[resp.Status]++
				if err != nil && (!s.mayDefer || resp.Status != http.StatusServiceUnavailable) {
					bad++
				}
			})
			ctxtime.Sleep(ctx, probeInterval)
		}
		clients.Wait()
		c.expectNone(bad, fmt.Sprintf("%s failed or took over %s; by status: %v", s.name, respondWithin, statuses))
		return ctx.Err()
	}
}

// cancelAll tries once to cancel each job of a series, and returns how many responses had the given status.
func (c *sickCluster) cancelAll(ctx context.Context, s *series, status int) (n int) {
	for _, id := range s.ids {
		if got, _ := c.load.post(ctx, "http://"+c.peer.Addr+"/jobs/"+id+"/cancel"); got == status { // 0 after an error
			n++
		}
	}
	return n
}

func (c *sickCluster) mustCancel(s *series) step {
	return func(ctx context.Context) error {
		if n := c.cancelAll(ctx, s, http.StatusOK); n < probeCount {
			return fmt.Errorf("only %d of %d %s were cancelled", n, probeCount, s.name)
		}
		return nil
	}
}

func (c *sickCluster) allRan(s *series) step {
	return func(context.Context) error {
		if n := c.backend.ran(s, 1); n < probeCount {
			return fmt.Errorf("only %d of %d %s ran", n, probeCount, s.name)
		}
		return nil
	}
}

func (c *sickCluster) ranAtMost(s *series, limit int) step {
	return func(context.Context) error {
		c.expectNone(c.backend.ran(s, limit+1), fmt.Sprintf("%s ran %d or more times", s.name, limit+1))
		return nil
	}
}
