package agentrpc

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
)

const (
	// maxBatch limits the messages of a JSON-RPC batch.
	maxBatch = 100
	// CallBytes estimates the memory of a call that waits for a job. A connection pays for its first call, as it does for an event
	// stream of the HTTP API, so only further calls are charged.
	CallBytes = 64 << 10
	// messageCopies is how often the SDK and the adapter copy a message.
	messageCopies = 3
)

// Admit charges memory for serving a JSON-RPC message or batch. Its errors are faults of kind Overloaded, or of kind TooLarge if a
// retry cannot succeed.
func Admit(memory *bodymem.Account, message []byte) error {
	calls := countCalls(message)
	if calls > maxBatch {
		return fault.New(fault.TooLarge, "a batch must have at most %d messages, got %d", maxBatch, calls)
	}
	err := memory.Add(bodymem.Measure(message).Bytes + int64(messageCopies*len(message)+max(calls-1, 0)*CallBytes))
	neededMB := memory.Used()>>20 + 1
	if f, ok := errors.AsType[*fault.Error](err); ok && f.Limit != nil && neededMB > f.Limit.Limit {
		return fault.New(fault.TooLarge, "a request must fit into the %d MB of memory for request bodies, and this one needs %d MB",
			f.Limit.Limit, neededMB)
	}
	return err
}

// countCalls returns the number of messages in a batch, and 1 for any other text.
func countCalls(message []byte) (n int) {
	d := jsontext.NewDecoder(bytes.NewBuffer(message), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	if first, err := d.ReadToken(); err != nil || first.Kind() != '[' {
		return 1
	}
	for d.PeekKind() != ']' && d.SkipValue() == nil {
		n++
	}
	return n
}
