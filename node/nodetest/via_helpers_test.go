package nodetest_test

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
)

// route adds the route "api" for the stage's target, with the prefix /v1.
func route(maxWait time.Duration) func(*node.Config) {
	return func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {URL: "http://target.test/v1/", MaxWait: maxWait}}
	}
}

// viaCall is a request to a named route that runs in the background.
type viaCall struct {
	cancel context.CancelFunc
	done   chan struct{}
	// The fields below are set when done is closed.
	status int
	header http.Header
	body   string
	err    error
	took   time.Duration
}

// startVia posts "question" to the route "api". headers holds names and values in turn.
func (s *stage) startVia(headers ...string) *viaCall {
	return s.startViaRequest(http.MethodPost, "/via/api/chat", "question", headers...)
}

func (s *stage) startViaRequest(method, path, body string, headers ...string) *viaCall {
	s.t.Helper()
	return s.startCallTo(method, s.node.URL()+path, strings.NewReader(body), headers...)
}

func (s *stage) startCallTo(method, url string, body io.Reader, headers ...string) *viaCall {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.t.Context())
	req, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		s.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Add(headers[i], headers[i+1])
	}
	c, transport, start := &viaCall{cancel: cancel, done: make(chan struct{})}, s.Transport("caller.test"), time.Now()
	go func() {
		defer close(c.done)
		defer cancel()
		var resp *http.Response
		if resp, c.err = transport.RoundTrip(req); c.err == nil {
			var all []byte
			all, c.err = io.ReadAll(resp.Body)
			_ = resp.Body.Close()
			c.status, c.header, c.body = resp.StatusCode, resp.Header, string(all)
		}
		c.took = time.Since(start)
	}()
	time.Sleep(time.Millisecond) // calls arrive in the order in which they were started
	return c
}

// hangUp disconnects the client, and returns after the node has noticed.
func (c *viaCall) hangUp() {
	c.cancel()
	time.Sleep(time.Nanosecond) // virtual time advances only when all goroutines wait
}

func (c *viaCall) wait() *viaCall { <-c.done; return c }

func (c *viaCall) id() string { return c.wait().header.Get("X-Aqueduct-Job-Id") }

// want waits for the response, and checks its status and that its body contains text.
func (c *viaCall) want(t *testing.T, status int, text string) *viaCall {
	t.Helper()
	if c.wait(); c.err != nil || c.status != status || !strings.Contains(c.body, text) {
		t.Errorf("got %d %.300q, error %v, after %v; want %d with %.300q", c.status, c.body, c.err, c.took, status, text)
	}
	return c
}

// jobIDs returns the IDs of the node's jobs, newest first.
func (s *stage) jobIDs() (ids []string) {
	s.t.Helper()
	_, _, body := s.send(http.MethodGet, "/jobs", nil, nil)
	var page struct {
		Jobs []struct {
			JobID string `json:"job_id"`
		}
	}
	if err := json.Unmarshal([]byte(body), &page); err != nil {
		s.t.Fatal(err)
	}
	for _, listed := range page.Jobs {
		ids = append(ids, listed.JobID)
	}
	return ids
}

// wantJobs checks the status and the reason of every job on the node, oldest first.
func (s *stage) wantJobs(want string) {
	s.t.Helper()
	var states []string
	for _, id := range slices.Backward(s.jobIDs()) {
		j := s.get(id)
		states = append(states, strings.TrimSpace(string(j.Status)+" "+j.Reason))
	}
	if got := strings.Join(states, ", "); got != want {
		s.t.Errorf("the jobs are %q, want %q", got, want)
	}
}

func (s *stage) wantTargetRequests(want int) {
	s.t.Helper()
	if got := len(s.target.Requests()); got != want {
		s.t.Errorf("the target got %d requests, want %d", got, want)
	}
}
