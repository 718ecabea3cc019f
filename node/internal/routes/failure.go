package routes

import (
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// TargetError reports that a job got no response that the node could relay.
type TargetError struct {
	Detail string
	// Class is the class of the last attempt's failure. It may be empty.
	Class job.ErrorClass
	// MaybeExecuted reports that the target may have executed the request.
	MaybeExecuted bool
}

func (e *TargetError) Error() string { return e.Detail }

func errTooLarge() error {
	return fault.New(fault.Conflict, "the job has run, but the node no longer has its whole response; see AQUIFER_RESULT_MAX_BYTES and AQUIFER_SPOOL_*")
}

func errMismatch(id job.ID) error {
	return fault.New(fault.Mismatch, "the Idempotency-Key belongs to job %s, which has a different request", id)
}

func errCancelled() error { return fault.New(fault.Conflict, "the job was cancelled") }

// failureOf returns the client's error for an attempt that has left no response to relay, and nil for any other.
func failureOf(a worker.Answer) error {
	finalResponse := a.Class == "" && a.RetryAt.IsZero()
	switch {
	case !a.Tried:
		return fault.New(fault.Internal, "the attempt panicked")
	case finalResponse && a.Truncated:
		return errTooLarge()
	case a.Class == "":
		return nil
	case a.Cancelled:
		return errCancelled()
	case a.Canceled(): // a shutdown has aborted the attempt
		return &TargetError{Detail: "the node shut down before the backend responded", Class: job.CrashedWorker, MaybeExecuted: a.MaybeExecuted}
	}
	return &TargetError{Detail: a.Reason(), Class: a.Class, MaybeExecuted: a.MaybeExecuted}
}
