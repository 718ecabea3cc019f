package routes

import (
	"context"
	"errors"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestAbortedAttemptNamesItsCause(t *testing.T) {
	aborted := &egress.Error{Cause: egress.Canceled, Err: context.Canceled}
	a := worker.Answer{Tried: true, Class: job.Internal, Err: aborted, MaybeExecuted: true}
	want := TargetError{Detail: "the node shut down before the backend responded", Class: job.CrashedWorker, MaybeExecuted: true}
	if got, ok := errors.AsType[*TargetError](failureOf(a)); !ok || *got != want {
		t.Errorf("after a shutdown: got %#v, want %#v", got, want)
	}
	a.Cancelled = true
	if err := failureOf(a); !fault.Is(err, fault.Conflict) {
		t.Errorf("after a cancellation: got %v, want a conflict", err)
	}
}
