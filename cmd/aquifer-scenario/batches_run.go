package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"mime/multipart"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

const (
	batchAPI      = "/via/llm/v1"
	batchEndpoint = "/v1/chat/completions"
	pollInterval  = 200 * time.Millisecond
)

// batchRun is one batch in a testbed, as a client of OpenAI's Batch API sees it.
type batchRun struct {
	*testbed
	model   *batchProvider
	outcome *batchOutcome
	token   string                          // the client's, unless it is adminToken
	latest  atomic.Pointer[batchwire.Batch] // from the last poll that succeeded
	spare   batchwire.File                  // only takes space
}

// play runs the batch through the faults, and checks its output at every running node.
func (r *batchRun) play(ctx context.Context, faults step) error {
	var checks sync.WaitGroup
	defer checks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	checks.Go(func() { r.balancer.run(ctx) })
	o, began := r.outcome, time.Now()
	o.Least = r.model.quota.Wait(o.Lines, 0).Round(time.Second).Seconds()
	if err := r.create(ctx); err != nil {
		return err
	}
	err := together(r.poll, faults)(ctx)
	o.Seconds, o.Rejected = time.Since(began).Round(time.Second).Seconds(), r.model.Counts().Rejected
	r.countRepeats()
	b := r.latest.Load()
	if b.Status != batchwire.Completed || b.RequestCounts != (batchwire.Counts{Total: o.Lines, Completed: o.Lines}) {
		o.fault("the batch is %s with %+v and %+v", b.Status, b.RequestCounts, b.Aquifer)
	}
	if err != nil || b.OutputFileID == nil {
		return err
	}
	for _, m := range r.up() {
		output, err := r.call(ctx, "http://"+m.Addr+batchAPI+"/files/"+*b.OutputFileID+"/content", "", nil)
		if err == nil {
			err = checkOutput(output.Body, o.Lines)
		}
		if err != nil {
			o.fault("the output at %s: %v", m.id, err)
		}
	}
	return r.measure(ctx)
}

// countRepeats notes the calls that were paid for twice.
func (r *batchRun) countRepeats() {
	var unexcused []string
	if r.outcome.PaidTwice, unexcused = r.model.repeats(); len(unexcused) > 0 {
		r.outcome.fault("%d calls were repeated although no fault hit them, such as that of %s", len(unexcused), unexcused[0])
	}
}

// call sends a GET, or a POST if it has a body. A status other than 200 is an error.
func (r *batchRun) call(ctx context.Context, url, contentType string, body []byte) (harness.Response, error) {
	header := http.Header{"Authorization": {"Bearer " + batchAPIKey}, "X-Aqueduct-Token": {cmp.Or(r.token, adminToken)}}
	req := harness.Request{Method: http.MethodGet, URL: url, Header: header}
	if body != nil {
		req.Method, req.Body, req.Header["Content-Type"] = http.MethodPost, body, []string{contentType}
	}
	resp, err := req.Send(ctx, r.http, 2*time.Minute)
	if err == nil && !resp.OK() {
		err = fmt.Errorf("%s %s: status %d: %.300s", req.Method, url, resp.Status, resp.Body)
	}
	return resp, err
}

// create uploads the input to one node, and creates the batch at another if there is one.
func (r *batchRun) create(ctx context.Context) error {
	var file batchwire.File
	resp, err := r.uploadText(ctx, r.members[0], string(inputLines(r.outcome.Lines)))
	if err == nil {
		err = json.Unmarshal(resp.Body, &file)
	}
	if err != nil {
		return err
	}
	spec := fmt.Appendf(nil, `{"input_file_id":%q,"endpoint":%q,"completion_window":"24h"}`, file.ID, batchEndpoint)
	if resp, err = r.call(ctx, "http://"+r.members[len(r.members)-1].Addr+batchAPI+"/batches", "application/json", spec); err != nil {
		return err
	}
	return r.note(resp)
}

func inputLines(lines int) (input []byte) {
	for n := range lines {
		input = append(input, inputLine(n)...)
	}
	return input
}

func uploadForm(content []byte) (contentType string, body []byte) {
	var upload bytes.Buffer // no write to it fails
	form := multipart.NewWriter(&upload)
	_ = form.WriteField("purpose", batchwire.PurposeInput)
	file, _ := form.CreateFormFile("file", "prompts.jsonl")
	_, _ = file.Write(content)
	_ = form.Close()
	return form.FormDataContentType(), upload.Bytes()
}

func (r *batchRun) uploadText(ctx context.Context, m *member, text string) (harness.Response, error) {
	contentType, form := uploadForm([]byte(text))
	return r.call(ctx, "http://"+m.Addr+batchAPI+"/files", contentType, form)
}

func (r *batchRun) note(resp harness.Response) error {
	b := new(batchwire.Batch)
	err := json.Unmarshal(resp.Body, b)
	r.latest.Store(b)
	return err
}

// poll asks the ready nodes in turn until the batch has ended. Like an SDK, it repeats a request only after a 5xx or a lost connection.
func (r *batchRun) poll(ctx context.Context) (err error) {
	for ; err == nil && r.running(ctx) == nil; err = pause(ctx, pollInterval) {
		switch resp, err := r.call(ctx, r.balancer.pick().url+batchAPI+"/batches/"+r.latest.Load().ID, "", nil); {
		case err == nil:
			if err := r.note(resp); err != nil {
				return err
			}
		case resp.Status >= http.StatusInternalServerError:
			r.outcome.Unavailable++
		case resp.Status >= http.StatusBadRequest:
			return err
		}
	}
	return err
}

// running returns an error if the batch has ended.
func (r *batchRun) running(context.Context) error {
	if status := r.latest.Load().Status; status != batchwire.InProgress {
		return fmt.Errorf("the batch was %s before the last fault", status)
	}
	return nil
}

// measure notes the peak memory of the running nodes.
func (r *batchRun) measure(context.Context) error {
	for _, m := range r.up() {
		usage, err := m.Usage()
		if err != nil {
			return err
		}
		r.outcome.PeakMB = max(r.outcome.PeakMB, usage.PeakRSS>>20)
	}
	return nil
}

// inputLine returns a line of the input file.
func inputLine(n int) string {
	return fmt.Sprintf(`{"custom_id":%q,"method":"POST","url":%q,"body":{"model":%q,"max_tokens":200,"messages":[{"role":"user","content":%q}]}}`+"\n",
		customID(n), batchEndpoint, batchModel, prompt(n))
}

func customID(n int) string { return "line-" + strconv.Itoa(n) }

// prompt returns about 500 bytes that start with the line's ID. They are random, so that the store cannot compress them away.
func prompt(n int) string {
	text, random := []byte(customID(n)), rand.NewPCG(uint64(n), 0)
	for len(text) < 500 {
		text = strconv.AppendUint(append(text, ' '), random.Uint64(), 36)
	}
	return string(text)
}

// checkOutput returns an error unless an output file has one result for each line, in order, with the response to that line's prompt.
func checkOutput(output []byte, lines int) error {
	n := 0
	for text := range bytes.Lines(output) {
		var result batchwire.Result
		err := json.Unmarshal(text, &result)
		if err != nil || result.CustomID != customID(n) || result.Response == nil || !bytes.Contains(result.Response.Body, []byte(prompt(n))) {
			return fmt.Errorf("expected the result of %s, got %.300s", customID(n), text)
		}
		n++
	}
	if n != lines {
		return fmt.Errorf("expected %d results, got %d", lines, n)
	}
	return nil
}
