package worker

import "github.com/aquifer-fleet/aquifer/node/pace"

// clientWaits reports whether a client waits for the job's response, through a route or POST /proxy. Such a job is not held by default.
func (w *Worker) clientWaits(run *jobRun) bool {
	return !run.inBackground() || run.Job.Direct && w.Ending.Listeners.Listening(run.Job.ID)
}

// awaitsTarget reports whether a job must not start, because its target is down. One that is cancelled goes on, to end.
func (w *Worker) awaitsTarget(run *jobRun) bool {
	return !w.clientWaits(run) && run.reason() == "" && !run.turn.MayAttempt(&run.Snapshot)
}

// reportFailure passes a failed attempt to the target's default hold. whole is the signal for the target, which may be a pool.
func (w *Worker) reportFailure(run *jobRun, whole *pace.Signal) {
	if w.clientWaits(run) {
		return
	}
	sig := run.signal
	sig.Unreachable = sig.Unreachable && !run.outcome.MaybeExecuted && (run.member == nil || whole.Down)
	_, run.uncharged = run.turn.ReportFailure(&run.Snapshot, sig, run.outcome.Class)
}
