package fleets

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"hash/crc32"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"strings"
)

// clientTimeout is how many seconds a client waits for a response or a message.
const clientTimeout = 15

// task is one piece of a client's work. It has its own random numbers, so that its choices stay when a fault is removed.
type task struct {
	*world
	key  key
	rand *rand.Rand
}

func (w *world) newTask(k key) task {
	return task{w, k, rand.New(rand.NewPCG(w.Seed, uint64(crc32.ChecksumIEEE([]byte(k)))))}
}

type request struct {
	kind    eventKind
	method  string
	path    string // may begin with a port
	header  http.Header
	body    []byte
	timeout float64 // 0 means clientTimeout
	retry   bool
	// waitsFor is the job of a request to waitPath.
	waitsFor string
}

// jobState is the part of a response or a webhook that the checker needs.
type jobState struct {
	ID     string `json:"job_id"`
	Status string `json:"status"`
}

// sendWithRetries repeats a request after every error that invites it.
func (t task) sendWithRetries(r request) event {
	for wait := 1.0; ; wait = min(2*wait, 8) {
		e := t.send(r)
		if temporary := e.status == 0 || e.status == http.StatusTooManyRequests || e.status >= 500; !temporary || t.over.Load() {
			return e
		}
		sleep(wait)
		r.retry = true
	}
}

// send sends a request to the API, through the load balancer.
func (t task) send(r request) event {
	r.header = http.Header{"X-Aqueduct-Durability": {"sync"}}
	return t.sendTo(t.balance(t.rand, t.key.region(), false), r)
}

// sendTo sends a request to a node, and records the outcome.
func (t task) sendTo(m *member, r request) event {
	e := t.roundTrip(m, r)
	e.key = t.key
	if e.ok() && r.waitsFor != "" {
		e.status, e.text = asLookup(r.waitsFor, e.text)
	}
	var state jobState
	if e.ok() && json.Unmarshal([]byte(e.text), &state) == nil {
		if (r.method == "GET" || r.waitsFor != "") && state.Status == "completed" && !strings.Contains(e.text, t.key.result()+`"`) {
			state.Status = "completed without its result"
		}
		e.id, e.text = state.ID, state.Status
	}
	return t.record(e)
}

const waitPath = "/jobs/wait"

// asLookup converts a page of waits for one job to the response of GET /jobs/{id}.
func asLookup(id, text string) (status int, body string) {
	var page struct {
		Jobs        []json.RawMessage `json:"jobs"`
		NotFound    []string          `json:"not_found"`
		Unavailable map[string]string `json:"unavailable"`
	}
	switch err := json.Unmarshal([]byte(text), &page); {
	case err != nil:
		return http.StatusInternalServerError, text
	case len(page.Jobs) > 0:
		return http.StatusOK, string(page.Jobs[0])
	case len(page.NotFound) > 0:
		return http.StatusNotFound, text
	case len(page.Unavailable) > 0:
		return http.StatusBadGateway, page.Unavailable[id]
	}
	return http.StatusOK, string(must(json.Marshal(jobState{id, "queued"})))
}

func (w *world) roundTrip(m *member, r request) event {
	ctx, cancel := context.WithTimeout(context.Background(), seconds(cmp.Or(r.timeout, clientTimeout)))
	defer cancel()
	e := event{kind: r.kind, node: m.Name, at: w.now(), retry: r.retry}
	req := must(http.NewRequestWithContext(ctx, r.method, m.URL()+r.path, bytes.NewReader(r.body)))
	maps.Copy(req.Header, r.header)
	var body []byte
	resp, err := w.client.Do(req)
	if err == nil {
		defer resp.Body.Close()
		body, err = io.ReadAll(resp.Body)
	}
	if err != nil {
		e.text = err.Error()
		return e
	}
	e.status, e.text = resp.StatusCode, string(body)
	return e
}
