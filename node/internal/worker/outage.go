package worker

import (
	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

// awaitsTarget reports whether a job must not start, because its target is down. One that is cancelled goes on, to end. A route's
// call for which a client waits is not held here, but a queued job of POST /proxy is.
func (w *Worker) awaitsTarget(run *jobRun) bool {
	return run.inBackground() && run.reason() == "" && !run.turn.MayAttempt(&run.Snapshot)
}

// reportFailure passes a failed attempt to the target's hold. whole is the signal for the target, which may be a pool.
func (w *Worker) reportFailure(run *jobRun, whole *pace.Signal) {
	if !run.inBackground() {
		return
	}
	sig := run.signal
	if sig.Unreachable = sig.Unreachable && !run.outcome.MaybeExecuted && (run.member == nil || whole.Down); sig.Unreachable {
		sig.ConnectError = truncateReason(run.outcome.Reason())
	}
	since, free := run.turn.ReportFailure(&run.Snapshot, sig, run.outcome.Class)
	run.uncharged = free
	// The hold ends a backoff at a restart or after any success. That must not spend long retries in less than their time.
	keepsBackoff := !free && delivery.Endures(run.withRetriesAfterAttempt().Job)
	run.held = !since.IsZero() && !sig.Throttled && !keepsBackoff
}
