package api

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"net/http"
	"slices"
	"sync"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// chunkPath is where a node forwards a chunk: consecutive jobs of one user's batch that one member accepts together.
	chunkPath = "/internal/jobs/batch"
	// maxChunkJobs keeps the owner's response within the timeout for a forwarded request, even if each job needs an fsync.
	maxChunkJobs = 128
)

// firstChunk returns the first job, and those after it that take the same way.
func (h *handler) firstChunk(ctx context.Context, jobs []*batchJob) []*batchJob {
	jobs = jobs[:min(len(jobs), maxChunkJobs)]
	passesOn := func(j *batchJob) bool { return h.Cluster != nil && h.Cluster.PassesOn(ctx, j.Request) }
	firstPassesOn, size := passesOn(jobs[0]), int64(0)
	for i, j := range jobs {
		size += int64(len(j.body))
		full := h.MaxBodyBytes > 0 && size > h.MaxBodyBytes/2
		sameWay := j.keyOwner == jobs[0].keyOwner && passesOn(j) == firstPassesOn && (h.Regions == nil || h.regionFor(ctx, j.Request) == "")
		original := j.originalIn(jobs).Request
		mayReplace := j.Request.Ordered() && original != j.Request && original.Payload() != j.Request.Payload() // if the original is invalid
		if full || !sameWay || mayReplace || j.stage != jobs[0].stage {
			return jobs[:max(i, 1)]
		}
	}
	return jobs
}

// originalIn returns the first job that has the idempotency key of j. jobs must include j.
func (j *batchJob) originalIn(jobs []*batchJob) *batchJob {
	return jobs[slices.IndexFunc(jobs, func(other *batchJob) bool { return other.Request.Key() == j.Request.Key() })]
}

// submitChunk submits a chunk at its owner, which may leave the last jobs without a result. It returns false if the jobs must be sent
// singly, because the owner has rejected the chunk as a whole.
func (h *handler) submitChunk(r *http.Request, chunk []*batchJob) bool {
	if j := chunk[0]; len(chunk) == 1 {
		if status := h.forward(j.w, j.r, j.Request, j.body); status != 0 {
			j.respond(status)
		} else {
			h.acceptBatchJob(r.Context(), j)
		}
		return true
	}
	w := &bufferedResponse{header: make(http.Header)}
	status := h.routeChunk(w, withPath(chunk[0].r, chunkPath), chunk)
	if status == 0 {
		return true
	}
	var got batchResponse
	whole := w.result(status)
	switch {
	case status == http.StatusOK && json.Unmarshal(w.Bytes(), &got) == nil && len(got.Results) == len(chunk):
		for i, j := range chunk {
			*j.result = got.Results[i]
		}
	case whole.ownerFailed() && status/100 != 4:
		for _, j := range chunk {
			*j.result = whole
		}
	}
	return chunk[0].done()
}

// batchChunk serves chunkPath.
func (h *handler) batchChunk(w http.ResponseWriter, r *http.Request) int {
	body := h.buffer()
	defer h.release(body)
	results, jobs, err := h.readBatch(w, r, body)
	if err != nil {
		return h.fail(w, r, err)
	}
	if len(jobs) > 0 {
		if status := h.routeChunk(w, r, h.firstChunk(r.Context(), jobs)); status != 0 {
			return status
		}
	}
	return writeJSON(w, http.StatusOK, batchResponse{results})
}

// routeChunk returns 0 after it has submitted a chunk on this node. Otherwise it forwards or rejects it, and returns the status.
func (h *handler) routeChunk(w http.ResponseWriter, r *http.Request, chunk []*batchJob) int {
	requests, bodies := make([]*job.Request, len(chunk)), make([][]byte, len(chunk))
	for i, j := range chunk {
		requests[i], bodies[i] = j.Request, j.body
	}
	if h.Cluster != nil {
		body := slices.Concat([]byte(`{"jobs":[`), bytes.Join(bodies, []byte(",")), []byte("]}"))
		if status := h.Cluster.ToOwner(w, r, requests[0], body); status != 0 {
			return status
		}
	}
	tickets, done := h.pipelines.Open(requests)
	defer done()
	if err := h.drainingFault(); err != nil {
		return h.fail(w, r, err)
	}
	ctx := context.WithoutCancel(r.Context()) // a hang-up would leave gaps, which the client's retry would fill out of order
	var running sync.WaitGroup
	for i, j := range chunk {
		if ticket := tickets[i]; ticket != nil {
			running.Go(func() {
				h.acceptBatchJob(ticket.Context(ctx), j)
				ticket.End(j.result.temporary())
			})
		}
	}
	running.Wait()
	for _, repeat := range slices.DeleteFunc(slices.Clone(chunk), (*batchJob).done) {
		if original := repeat.originalIn(chunk); original.result.temporary() {
			*repeat.result = *original.result
		} else {
			running.Go(func() { h.acceptBatchJob(r.Context(), repeat) })
		}
	}
	running.Wait()
	return 0
}

// acceptBatchJob submits a job of which this node is the owner.
func (h *handler) acceptBatchJob(ctx context.Context, j *batchJob) {
	r, s := j.r.WithContext(ctx), j.Submission
	s.DirectOnly = false
	h.extendRetries(r, s.Request)
	var got intake.Receipt
	var err error
	local := func(ctx context.Context) bool {
		got, err = h.Intake.Submit(ctx, s)
		return false
	}
	if h.Regions == nil {
		local(ctx)
	} else if remote, status := h.routeInRegions(j.w, r, j.Submission, j.body, local); remote != nil {
		j.respond(remote.Relay(j.w))
		return
	} else if status != 0 {
		j.respond(status)
		return
	}
	j.respond(h.submitted(j.w, r, got, err))
}
