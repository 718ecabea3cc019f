package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

const (
	shortCall = 200 * time.Millisecond
	// drainLimit exceeds both a route's max_wait and a node's longest shutdown.
	drainLimit = 6 * time.Minute
	chatBody   = `{"model":"simulated","messages":[{"role":"user","content":%q}]}`
)

// clusterRun is a testbed with a simulated model and a record of every call.
type clusterRun struct {
	*testbed
	sdk, modelURL string
	model         llmsim.Model

	mu             sync.Mutex             // guards the fields below, and the calls' results
	calls          map[string]*callRecord // by prompt
	slots          []time.Time            // when each of the model's slots is free; nil means no limit
	inFlight, peak int
}

// callRecord is a call to the model and its result.
type callRecord struct {
	user, prompt  string
	length        time.Duration // at the model
	stream, keyed bool

	sent       time.Time
	wait       time.Duration // until it first reached the model
	executions int
	err        error
}

// ServeHTTP serves the model's API.
func (r *clusterRun) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if req.Method != http.MethodPost { // a node's probe
		http.NotFound(w, req)
		return
	}
	r.addInFlight(1)
	defer r.addInFlight(-1)
	(&llmsim.Server{Format: llmsim.OpenAI{}, Models: map[string]*llmsim.Model{"simulated": &r.model}}).ServeHTTP(w, req)
}

func (r *clusterRun) addInFlight(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inFlight += n
	r.peak = max(r.peak, r.inFlight)
}

func (r *clusterRun) generate(c *llmsim.Call) {
	r.mu.Lock()
	defer r.mu.Unlock()
	call := r.calls[c.Prompt]
	if call == nil { // a node's probe of an unhealthy backend
		return
	}
	call.executions++
	call.wait = cmp.Or(call.wait, time.Since(call.sent))
	c.Text, c.Generation, c.InputTokens, c.OutputTokens = strings.Split(textFor(c.Prompt), ""), call.length, 10, 20
	if r.slots != nil {
		slices.SortFunc(r.slots, time.Time.Compare)
		c.Delay = max(0, time.Until(r.slots[0]))
		r.slots[0] = time.Now().Add(c.Delay + c.Generation)
	}
}

// add records a call that is about to be sent, and gives it a unique prompt.
func (r *clusterRun) add(c callRecord) *callRecord {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.prompt, c.sent, c.length = fmt.Sprint("call-", len(r.calls)), time.Now(), cmp.Or(c.length, shortCall)
	r.calls[c.prompt] = &c
	return &c
}

func (c *callRecord) headers() map[string]string {
	h := map[string]string{"Content-Type": "application/json", "X-Aqueduct-User-ID": c.user}
	if c.keyed {
		h["Idempotency-Key"] = c.prompt
	}
	return h
}

// post sends a request once, and fails the call unless the response is a success that contains want.
func (r *clusterRun) post(ctx context.Context, c *callRecord, url string, body []byte, want string) {
	req := harness.Request{Method: http.MethodPost, URL: url, Header: make(http.Header), Body: body}
	for name, value := range c.headers() {
		req.Header.Set(name, value)
	}
	resp, err := req.Send(ctx, r.http, drainLimit)
	ok := resp.Status/100 == 2 && strings.Contains(string(resp.Body), want)
	r.mu.Lock()
	defer r.mu.Unlock()
	c.err = cmp.Or(c.err, err, require(ok, "%s, sent at %s, got %q", c.prompt, c.sent.Format(time.TimeOnly), resp.Body))
}

// callOnce makes an unstreamed call without retries.
func (r *clusterRun) callOnce(ctx context.Context, addr string, c *callRecord) {
	r.post(ctx, c, "http://"+addr+"/via/llm/v1/chat/completions", fmt.Appendf(nil, chatBody, c.prompt), textFor(c.prompt))
}

// callSDK makes a call with OpenAI's SDK.
func (r *clusterRun) callSDK(ctx context.Context, addr string, c *callRecord) {
	call := map[string]any{"url": "http://" + addr + "/via/llm/v1", "headers": c.headers(), "prompt": c.prompt, "stream": c.stream}
	body, _ := json.Marshal(call) // strings always encode
	r.post(ctx, c, "http://"+r.sdk, body, textFor(c.prompt))
}

// submitJob submits a call as a job, without retries.
func (r *clusterRun) submitJob(ctx context.Context, addr string, c *callRecord) {
	r.post(ctx, c, "http://"+addr+"/jobs", fmt.Appendf(nil, `{"user_id":%q,"idempotent_key":%q,"method":"POST","url":%q,"body":%q}`,
		c.user, c.prompt, r.modelURL+"/v1/chat/completions", fmt.Sprintf(chatBody, c.prompt)), "job_id")
}

// verdict summarizes the calls, and returns an error if one has failed, was cut or was paid twice.
func (r *clusterRun) verdict() (figures string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var failed []error
	var twice []string
	var longest time.Duration
	for _, c := range r.calls {
		longest = max(longest, c.wait)
		if c.err != nil {
			failed = append(failed, c.err)
		}
		if c.executions > 1 {
			twice = append(twice, c.prompt)
		}
	}
	cut := r.model.Counts().Aborted
	figures = fmt.Sprintf("%d calls: %d failed, %d cut at the model, %d paid twice; peak concurrency %d, longest wait %.1f s\n",
		len(r.calls), len(failed), cut, len(twice), r.peak, longest.Seconds())
	examples := errors.Join(failed[:min(3, len(failed))]...)
	return figures, errors.Join(examples, require(cut == 0, "%d cut", cut), require(twice == nil, "paid twice: %v", twice))
}

// staggered starts n clients at the given interval, and waits for them.
func staggered(n int, interval time.Duration, client func(i int)) step {
	return func(ctx context.Context) error {
		var clients sync.WaitGroup
		begin := time.Now()
		for i := 0; i < n && ctxtime.Sleep(ctx, time.Duration(i+1)*interval-time.Since(begin)); i++ {
			clients.Go(func() { client(i) })
		}
		clients.Wait()
		return ctx.Err()
	}
}
