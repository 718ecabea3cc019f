package job

// ReasonPanic is the failure reason of a job whose execution panicked in the node.
const ReasonPanic = "internal panic"

// ReasonCancelled is the failure reason of a job that a client has cancelled.
const ReasonCancelled = string(Cancelled)

// Cancelled reports whether the job ended because a client cancelled it.
func (s State) Cancelled() bool { return s.Reason == ReasonCancelled }

// ReasonResultLost is the failure reason of a job that has run, but whose response the node had no room for.
const ReasonResultLost = "result_lost"

// ReasonRetryWindow starts the reason of a job whose next attempt would have been after its deadline.
const ReasonRetryWindow = "retry_window_exhausted"

// Dropped reports whether the node failed the job itself, because the deadline passed in the queue, a client cancelled the job or
// the node panicked. The event and the webhook of a dropped job contain no response fields.
func (s State) Dropped() bool {
	return s.Reason == string(DeadlineExceeded) || s.Reason == ReasonPanic || s.Cancelled()
}
