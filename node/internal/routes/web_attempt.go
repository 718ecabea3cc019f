package routes

import (
	"context"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/abandoned"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// OpenSink implements worker.WebClient.
func (r *webRequest) OpenSink() *sink.Attempt {
	if r.client.Answer != nil {
		r.client.Answer.SetRunning(&answers.Attempt{Abandon: r.abandon, UndoAbandon: r.permit.UndoAbandon})
	}
	if r.ctx.Err() != nil || chans.Poll(r.cancelled) {
		return nil
	}
	r.Began()
	r.attempt = r.service.cfg.Clients.NewWebAttempt(r)
	to, permit, ended := r.attempt.Sink(), r.permit, make(chan struct{})
	to.WebSocket, to.Transfer = r.client.WebSocket, r.client.Transfer
	to.BorrowsBody = r.request.Call.IsAtPort() // its record has no body
	stop := context.AfterFunc(r.ctx, func() { r.hangUpDuring(to, permit, ended) })
	if r.service.isDraining() {
		go r.watchPoll(to, ended)
	}
	r.unwatch = func() {
		stop()
		close(ended)
	}
	return to
}

// hangUpDuring aborts the attempt of a client that has gone, unless a backend has its request. That backend only learns of the hang-up.
// Unlike a model server, a web service or a database often works on regardless, so freeing the slot would exceed its limit.
func (r *webRequest) hangUpDuring(attempt *sink.Attempt, permit *queue.Turn, ended <-chan struct{}) {
	r.noteOverrun(time.Now())
	r.abandon()
	backendStops := attempt.Transfer.HangUpCancels && !attempt.IsStreaming() || attempt.Transfer.Upload.Incomplete()
	if !backendStops && !attempt.IsStreaming() && permit.HangUp(!r.asksForStream()) {
		attempt.Client.Withhold(true)
		defer time.AfterFunc(abandoned.MaxTime, func() { attempt.Client.Withhold(false) }).Stop()
	}
	if attempt.HangUp() && !backendStops {
		select {
		case <-ended:
			return
		case <-r.service.draining:
		}
	}
	r.abort()
}

// asksForStream reports whether the client accepts an event stream, as all of MCP's do.
func (r *webRequest) asksForStream() bool {
	accept, _ := r.request.Header("Accept")
	return strings.Contains(accept, "text/event-stream")
}

func (r *webRequest) abort() { r.service.cfg.Web.Worker.Abort(r.id, job.ReasonCancelled) }

// Stream implements relay.WebClient. A second goroutine writes to the client, so that the attempt can read ahead and free its slot.
func (r *webRequest) Stream(head *sink.Head, resp *relay.Response) {
	r.Committed(sink.Streaming, head)
	r.streaming.Go(func() {
		_, _ = r.deliver(resp, nil) // fails only if the client has gone
		if !r.delivered {
			time.AfterFunc(hangUpGrace, r.abort)
		}
	})
}

// endAttempt returns what the client gets if an attempt was its last.
func (r *webRequest) endAttempt(answer *worker.Answer) (*relay.Response, error) {
	attempt := r.attempt
	if attempt == nil {
		return nil, r.errUnsent()
	}
	r.attempt = nil
	r.unwatch()
	began := r.began
	r.Ended(*answer)
	if resp := attempt.End(answer); resp != nil {
		r.notePoll(began, resp)
		return resp, nil
	}
	if r.endsAsPoll() {
		return nil, fault.New(fault.Draining, "the node is draining")
	}
	return nil, r.progress.failure
}

// errUnsent returns why the worker has ended the request without sending it.
func (r *webRequest) errUnsent() error {
	if s, found := r.service.cfg.Web.Records.Lookup(r.id); found && !s.State.Cancelled() {
		return &TargetError{Detail: s.State.Reason}
	}
	return errCancelled()
}
