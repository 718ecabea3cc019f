package worker

import (
	"bytes"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// holdsSlotUntilRecorded reports whether the run has a final response whose loss would repeat the request. Any other
// outcome must slow the target's other jobs at once.
func (r *jobRun) holdsSlotUntilRecorded() bool {
	out := &r.outcome
	return !r.Job.Relayed() && out.Class == "" && !out.Retryable() && !r.feedback.Failed && !r.feedback.Throttled
}

// releaseSlot frees the slot of an attempt that was sent, unless it is already free.
func (r *jobRun) releaseSlot() {
	if r.feedback != nil {
		r.turn.Release(*r.feedback)
		r.feedback = nil
	}
}

// awaitsRoom reports whether a job must not start, because its result could not be stored. One that is cancelled goes
// on, to end.
func (w *Worker) awaitsRoom(run *jobRun) bool {
	if !run.inBackground() || run.reason() != "" {
		return false
	}
	if suspended := w.Shares.Hold(run.Job); suspended {
		return true
	}
	return !w.ResultRoom.MayStart(run) && run.reason() == ""
}

// keepResult makes a decision keep the whole response of a queued job, or fail the job if there is no room for it. It
// returns the bytes that it has reserved in ResultRoom.
func (w *Worker) keepResult(run *jobRun, d *decision) (reserved int) {
	if d.end == nil || d.end.Result == nil || d.private {
		return 0
	}
	if _, queued := run.mode.(queuedMode); !queued {
		return w.keepForRepeat(run, d)
	}
	body := run.outcome.Body
	result := d.end.Result
	fits := w.ResultRoom != nil && len(body) <= w.WholeResultBytes
	needed := fits || run.Job.HasWebhook()
	resumable := run.sink != nil && d.payload == nil // from the job's state, so the spool has dropped it
	switch {
	case needed && run.outcome.NoRoom:
		w.loseResult(d)
	case !needed || resumable || len(body) <= tempfile.SmallBytes:
	case !w.ResultRoom.Reserve(run, len(body)):
		w.loseResult(d)
	case fits:
		cutToStart(result, body)
		result.Rest = job.RestInPayload
		d.payload = body
		return len(body)
	default:
		return len(body)
	}
	return 0
}

// replayOf returns which of a run's responses are stored whole although they are relayed to a client.
func (w *Worker) replayOf(run *jobRun) dispatch.Replay {
	_, direct := run.mode.(directMode)
	switch {
	case w.ResultRoom == nil, w.WholeResultBytes <= w.Policy.ResultMaxBytes: // no result keeps more than its state does
		return dispatch.ReplayNone
	case direct:
		return dispatch.ReplayUnread
	case run.Job.Relayed() && run.Job.KeepsResponse():
		return dispatch.ReplayAll
	}
	return dispatch.ReplayNone
}

// keepForRepeat is keepResult for a relayed response. Its client waits for the end of the job, so a lack of room
// neither delays nor fails that. The result then keeps only its start.
func (w *Worker) keepForRepeat(run *jobRun, d *decision) (reserved int) {
	whole := d.payload != nil && !d.end.Result.Partial
	if !whole || !run.call.Replays() || !w.ResultRoom.TryReserve(len(d.payload)) {
		return 0
	}
	d.end.Result.Rest = job.RestInPayload
	return len(d.payload)
}

// loseResult keeps only the start of a response. A job that has failed for another reason keeps that reason.
func (w *Worker) loseResult(d *decision) {
	cutToStart(d.end.Result, d.end.Result.Body)
	d.end.Result.Partial = true
	d.end.Result.Truncated = false // there is no payload
	d.end.Result.Length = 0
	d.payload = nil
	if d.end.Status == job.Completed {
		d.end.Status = job.Failed
		d.end.Reason = job.ReasonResultLost
		d.end.Keep = max(d.end.Keep, w.Policy.FailedTTL.Milliseconds())
	}
}

// cutToStart gives a result the part of body that a job's state can hold.
func cutToStart(r *job.Result, body []byte) {
	start, _ := job.Cut(body, tempfile.SmallBytes)
	r.Body = bytes.Clone(start) // so that it does not keep the rest in memory
	r.Truncated = true
	r.Length = int64(len(body))
}
