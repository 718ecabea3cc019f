package apiwire

import (
	"errors"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// AsFault converts err to the fault that the client sees.
func AsFault(err error) *fault.Error {
	var e *fault.Error
	switch {
	case errors.As(err, &e):
		return e
	case errors.Is(err, store.ErrNotFound):
		return fault.New(fault.NotFound, "job not found")
	case errors.Is(err, store.ErrClosed):
		return fault.Wrap(fault.Unavailable, err, "the node has stopped")
	default:
		return fault.Wrap(fault.Internal, err, "")
	}
}

// CancellationNotCopied is the detail of the fault for a job whose copy could still run. A peer's fault has no code, so
// nodes recognize it by this text. That of v0.13.0 continues after it.
const CancellationNotCopied = "the job is cancelled on its node, but not yet in its copy"
