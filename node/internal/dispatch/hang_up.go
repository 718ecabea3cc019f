package dispatch

import (
	"errors"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/network/hangup"
)

// hangUp returns the watch of a web request whose hang-up is passed on, or nil.
func (c *Call) hangUp() *hangup.Watch {
	if how := c.transfer(); !how.Web || how.HangUpCancels {
		return nil
	}
	return &c.Sink.Client
}

// afterHangUp turns the error of a request whose hang-up was passed on into a cancellation, because the node has provoked it. Only a
// timeout remains the backend's fault. status is 0 if the Outcome has no response.
func afterHangUp(err error, status int) error {
	e, ok := errors.AsType[*egress.Error](err)
	switch {
	case !ok, e.Cause == egress.Timeout, e.Cause == egress.ConnectTimeout:
		return err
	case e.Sent && status == 0 && !errors.Is(err, hangup.ErrPassed):
		return &egress.Error{Cause: egress.Canceled, Sent: true, Err: hangup.ErrUnanswered}
	}
	return &egress.Error{Cause: egress.Canceled, Sent: e.Sent, Err: hangup.ErrPassed}
}
