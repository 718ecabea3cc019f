// Package fault defines the errors that a client can see, classified by Kind.
//
// A package that rejects or fails a request returns an *Error. Only node/internal/api maps a Kind to an HTTP status. Any other error
// is an internal failure, whose text is logged and never sent to the client.
package fault

import (
	"errors"
	"fmt"
	"time"
)

// Kind classifies a failure. The zero value is not a kind: an Error without a kind is a bug and is treated as Internal.
type Kind uint8

const (
	// Invalid means that the request breaks the rule described in Detail. The same request will never be accepted.
	Invalid Kind = iota + 1
	// TooLarge means that the request body exceeds the limit in Error.Limit.
	TooLarge
	// NotFound means that the job does not exist or has expired.
	NotFound
	// Conflict means that the job's state does not allow the request.
	Conflict
	// Mismatch means that the idempotency key belongs to a job with a different payload, or that the body does not match the
	// target's request schema.
	Mismatch
	// Overloaded means that the node rejects new work for now because of the limit in Error.Limit.
	Overloaded
	// Draining means that the node is shutting down and accepts no new work.
	Draining
	// Unavailable means that the node cannot serve the request at the moment, for example because its disk is full.
	Unavailable
	// Internal means that the node itself failed. The cause belongs in Err, which is logged, and never in Detail.
	Internal
)

var names = [...]string{
	Invalid: "invalid", TooLarge: "too_large", NotFound: "not_found", Conflict: "conflict",
	Mismatch:   "mismatch",
	Overloaded: "overloaded", Draining: "draining", Unavailable: "unavailable", Internal: "internal",
}

// String returns the kind's name in logs and metrics.
func (k Kind) String() string {
	if int(k) < len(names) && names[k] != "" {
		return names[k]
	}
	return "internal"
}

// Kinds lists every kind, in order.
func Kinds() []Kind {
	kinds := make([]Kind, 0, len(names))
	for k := Invalid; int(k) < len(names); k++ {
		kinds = append(kinds, k)
	}
	return kinds
}

// Limit describes the limit that caused a rejection.
type Limit struct {
	// Reason is the limit's name on the wire, such as "db_size".
	Reason string
	// Limit and Current use the unit of the reason: bytes, megabytes, milliseconds or jobs. 0 means unknown.
	Limit, Current int64
}

// Schema describes how a job's body violates the request schema of its target.
type Schema struct {
	Route  string   // such as "POST /charges"
	Hash   string   // the version of the target's schemas
	Errors []string // one for each violation
}

// Error is a failure that can be reported to a client.
type Error struct {
	Kind Kind
	// Detail is the message for the client. It names the field, the rule and the value.
	Detail string
	// RetryAfter is how long the client should wait before a retry. It is zero if a retry cannot help or the default
	// applies.
	RetryAfter time.Duration
	// Limit is set when a limit was hit.
	Limit *Limit
	// Schema is set when the body does not match the target's request schema.
	Schema *Schema
	// Err is the cause, for the log only.
	Err error
}

// New returns an error of the given kind with a formatted message for the client.
func New(kind Kind, format string, args ...any) *Error {
	return &Error{Kind: kind, Detail: fmt.Sprintf(format, args...)}
}

// Wrap returns an error of the given kind with a message for the client and a cause for the log.
func Wrap(kind Kind, err error, detail string) *Error {
	return &Error{Kind: kind, Detail: detail, Err: err}
}

// Error joins kind, detail and cause for the log.
func (e *Error) Error() string {
	switch {
	case e.Err == nil:
		return e.Kind.String() + ": " + e.Detail
	case e.Detail == "":
		return e.Kind.String() + ": " + e.Err.Error()
	default:
		return e.Kind.String() + ": " + e.Detail + ": " + e.Err.Error()
	}
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// KindOf returns the kind of err. It returns Internal for an error without a kind, and 0 for nil.
func KindOf(err error) Kind {
	if err == nil {
		return 0
	}
	var e *Error
	if errors.As(err, &e) && e.Kind != 0 {
		return e.Kind
	}
	return Internal
}

// Is reports whether err is a fault of the kind.
func Is(err error, kind Kind) bool { return err != nil && KindOf(err) == kind }
