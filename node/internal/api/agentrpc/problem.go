package agentrpc

import (
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// Problem is an error in the form in which an agent sees it.
type Problem struct {
	Message           string `json:"error"`
	LimitReason       string `json:"limit_reason,omitzero"`
	RetryAfterSeconds int64  `json:"retry_after_seconds,omitzero"`
}

// ProblemOf describes an error of the node's client.
func ProblemOf(err error) Problem {
	f, ok := errors.AsType[*fault.Error](err)
	if !ok {
		return Problem{Message: err.Error()}
	}
	p := Problem{Message: f.Detail, RetryAfterSeconds: int64((f.RetryAfter + time.Second - 1) / time.Second)}
	if f.Limit != nil {
		p.LimitReason = f.Limit.Reason
	}
	return p
}
