package main

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// world is a target and a webhook receiver that record every request before they respond. The request's path selects their behaviour.
// See reply.
type world struct {
	target, receiver *httptest.Server

	mu         sync.Mutex // guards all below
	calls      map[string][]call
	deliveries map[string][]call // both by job id, in the order of their arrival
	// meet, if set, is called for each request before the response is sent.
	meet func(r *http.Request, delivery bool)
}

// call is one request from a node.
type call struct {
	life     string // the process that sent it; see restartableNode
	attempt  int    // at the target
	keyHash  string // at the target
	delivery string // at the receiver: the id
	body     string
	status   int // of the response
}

func newWorld(t *testing.T) *world {
	w := &world{calls: map[string][]call{}, deliveries: map[string][]call{}}
	w.target = httptest.NewServer(http.HandlerFunc(w.serveTarget))
	t.Cleanup(w.target.Close)
	w.receiver = httptest.NewServer(withoutL8(w.serveReceiver))
	t.Cleanup(w.receiver.Close)
	return w
}

// withoutL8 responds to a node's L8 probe with 404, so that the receiver sees only webhooks.
func withoutL8(receiver http.HandlerFunc) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/.well-known/l8", http.NotFoundHandler())
	mux.Handle("/", receiver)
	return mux
}

func (w *world) serveTarget(rw http.ResponseWriter, r *http.Request) {
	attempt, _ := strconv.Atoi(r.Header.Get("X-Aqueduct-Attempt")) // a parse error yields 0, which the checks report
	c := call{attempt: attempt, keyHash: r.Header.Get("X-Aqueduct-Idempotency-Key-Hash")}
	w.serve(rw, r, &c, r.Header.Get("X-Aqueduct-Job-Id"))
}

func (w *world) serveReceiver(rw http.ResponseWriter, r *http.Request) {
	w.serve(rw, r, &call{delivery: r.Header.Get("X-Aqueduct-Delivery-Id")}, "")
}

// serve records a request and responds to it. A webhook names its job in the body.
func (w *world) serve(rw http.ResponseWriter, r *http.Request, c *call, id string) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the node died while sending
	}
	c.life, c.body = r.Header.Get("X-Aqueduct-Node-Id"), string(body)
	delivery := id == ""
	if delivery {
		var result struct {
			JobID string `json:"job_id"`
		}
		_ = json.Unmarshal(body, &result) // the checks report a body without a job ID
		id = result.JobID
	}
	meet := w.note(r.URL.Path, c, id, delivery)
	if meet != nil {
		meet(r, delivery)
	}
	if strings.HasPrefix(r.URL.Path, "/slow") {
		wait(r, 150*time.Millisecond)
	}
	rw.Header().Set("Content-Type", "text/plain")
	rw.WriteHeader(c.status)
	if !delivery && r.URL.Path == largePath {
		body = largeResponse(body)
	}
	_, _ = rw.Write(body)
}

// largePath makes the target respond with more than a node keeps in memory, or in one value of its store.
const largePath = "/large"

func largeResponse(request []byte) []byte { return bytes.Repeat(request, 600_000/len(request)) }

func (w *world) note(path string, c *call, id string, delivery bool) func(*http.Request, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	book := w.calls
	if delivery {
		book = w.deliveries
	}
	c.status = reply(path, len(book[id]))
	book[id] = append(book[id], *c)
	return w.meet
}

// reply returns the status for a job's next request, given the number of earlier ones.
func reply(path string, earlier int) int {
	if strings.HasPrefix(path, "/flaky") && earlier == 0 {
		return http.StatusServiceUnavailable
	}
	return http.StatusOK
}

// wait waits for d, or until the client disconnects.
func wait(r *http.Request, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-r.Context().Done():
	}
}
