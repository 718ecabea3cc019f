package hop

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
)

// lifetime ends a hop with its attempt's context and deadline, unless the hop has become a WebSocket.
type lifetime struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	// detach lets the hop outlive the attempt.
	detach func()
}

func newLifetime(attempt context.Context, deadline time.Time) *lifetime {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(attempt))
	stop := context.AfterFunc(attempt, func() {
		if errors.Is(context.Cause(attempt), context.DeadlineExceeded) {
			cancel(os.ErrDeadlineExceeded)
		}
		cancel(context.Canceled)
	})
	if deadline.IsZero() {
		return &lifetime{ctx, cancel, func() { stop() }}
	}
	timer := time.AfterFunc(time.Until(deadline), func() { cancel(os.ErrDeadlineExceeded) })
	return &lifetime{ctx, cancel, func() { stop(); timer.Stop() }}
}

func (l *lifetime) end() {
	l.detach()
	l.cancel(nil)
}

// failure classifies an error of the hop as package egress would.
func (l *lifetime) failure(region string, sent bool, err error) *egress.Error {
	e := &egress.Error{Cause: egress.Reset, Sent: sent, Err: fmt.Errorf("region %s: %w", region, err)}
	switch cause := context.Cause(l.ctx); {
	case errors.Is(cause, context.Canceled):
		e.Cause = egress.Canceled
	case !sent:
		e.Cause = egress.Refused
	case cause != nil:
		e.Cause = egress.Timeout
	case errors.Is(err, io.ErrUnexpectedEOF):
		e.Cause = egress.Truncated
	}
	return e
}

// body is the body of a hop's response. Its errors other than io.EOF are of type *egress.Error.
type body struct {
	io.ReadCloser
	lifetime *lifetime
	region   string
}

func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil && err != io.EOF { // a wrapped io.EOF is a body that broke off
		return n, b.lifetime.failure(b.region, true, err)
	}
	return n, err
}

func (b *body) Close() error {
	defer b.lifetime.end()
	return b.ReadCloser.Close()
}
