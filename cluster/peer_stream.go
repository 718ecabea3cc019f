package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
)

// ErrNotAccepted means that a member has certainly not acted on the request of Open.
var ErrNotAccepted = errors.New("the member has not accepted the request")

// Open sends a signed POST to one member, and returns the body of its 200 response, which the caller must close. The
// response may take any time, as long as the member responds to probes.
func (f *Forwarder) Open(ctx context.Context, id, path string, body []byte) (io.ReadCloser, error) {
	m, ok := f.Owners.candidates.get().member(id)
	if !ok {
		return nil, fmt.Errorf("%w: %s is not a member", ErrNotAccepted, id)
	}
	ctx, cancel := context.WithCancelCause(liveness.WithKind(ctx, liveness.Patient))
	resp, err := f.request(ctx, m, http.MethodPost, path, Call{Body: body})
	if err == nil && resp.StatusCode == http.StatusOK {
		watch := f.liveness.Watch(m.peer(), liveness.Patient, cancel)
		return &openBody{f: f, ctx: ctx, cancel: cancel, resp: resp, watch: watch}, nil
	}
	defer cancel(nil)
	rejected := errors.Is(err, errUnsent) || errors.Is(err, errNoSocket) || errors.Is(err, errSignatureRejected)
	if err == nil {
		resp.discard()
		err = fmt.Errorf("status %d", resp.StatusCode)
		// A conflict is a repeat of an accepted request, and a proxy may have passed the request on before its 502 or
		// 504.
		mayHaveActed := resp.StatusCode == http.StatusConflict || resp.StatusCode >= http.StatusInternalServerError
		rejected = !mayHaveActed || resp.StatusCode == http.StatusServiceUnavailable
	}
	if rejected {
		return nil, fmt.Errorf("%w: %w", ErrNotAccepted, err)
	}
	return nil, err
}

// openBody is a response that ends if its member stays silent.
type openBody struct {
	f      *Forwarder
	ctx    context.Context
	cancel context.CancelCauseFunc
	resp   *peerResponse
	watch  *liveness.Request
}

func (b *openBody) Read(p []byte) (int, error) {
	n, err := b.resp.Body.Read(p)
	if err != nil && err != io.EOF { //nolint:errorlint // a wrapped io.EOF is a body that broke off
		err = cmp.Or(context.Cause(b.ctx), err)
	}
	return n, err
}

func (b *openBody) Close() error {
	b.f.liveness.Unwatch(b.watch)
	b.resp.close()
	b.cancel(nil)
	return nil
}

// Responds reports whether a node is a member, and has no overdue probe.
func (f *Forwarder) Responds(id string) bool {
	m, ok := f.Owners.candidates.get().member(id)
	return ok && !f.liveness.Suspect(m.peer())
}
