package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/dialerr"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
)

// Errors from sending a request to a member.
var (
	// errUnsent means that the member has certainly not read the request.
	errUnsent = errors.New("the member could not be reached")
	// errNoSocket means that this node could not ask the member, which may be running.
	errNoSocket = errors.New("this node cannot open a connection")
	// errNoResponse means that the member did not respond but may have read the request.
	errNoResponse = errors.New("the member did not respond")
	// ErrConnClosed means that the connection closed before a member had responded. It may have got the request.
	ErrConnClosed = fmt.Errorf("%w: connection closed", errNoResponse)
	// errSignatureRejected means that the member rejects this node's signature.
	errSignatureRejected = errors.New("the member rejects this node's signature")
	// errWrongNode is an errSignatureRejected in which the secret is right, but the member's address leads to another node,
	// possibly this one.
	errWrongNode = fmt.Errorf("%w: %s", errSignatureRejected, notForUs)
	// errWrongSecret is an errSignatureRejected in which the secrets differ.
	errWrongSecret = fmt.Errorf("%w: %s", errSignatureRejected, brokenSignature)
	// errTimeout is the cancellation cause of an attempt that timed out.
	errTimeout = errors.New("timed out waiting for a response")
)

// peerResponse is a member's response. The caller must call close or discard.
type peerResponse struct {
	*http.Response
	cancel context.CancelCauseFunc
}

func (a *peerResponse) close() {
	a.cancel(nil) // first, because an http.Transport reads on after Close, and the member would miss the hang-up
	_ = a.Body.Close()
}

// maxDrainBytes is how much of an unwanted response is read so that its connection can be reused. A longer response closes the
// connection.
const maxDrainBytes = 4 << 10

// discard closes an unwanted response. It first drains a short body.
func (a *peerResponse) discard() {
	if a.ContentLength >= 0 && a.ContentLength <= maxDrainBytes {
		_, _ = io.Copy(io.Discard, a.Body)
	}
	a.close()
}

// patientWait is longer than any attempt's timeout.
const patientWait = 48 * time.Hour

// request sends a request of this node's own to a member. See send. A Patient request waits for as long as the member
// responds to probes.
func (f *Forwarder) request(ctx context.Context, m Member, method, path string, c Call) (*peerResponse, error) {
	if liveness.KindOf(ctx) == liveness.Patient {
		c.ExtraWait = patientWait
	}
	r, err := http.NewRequestWithContext(ctx, method, m.Address+path, http.NoBody)
	if err != nil {
		return nil, err
	}
	return f.send(r, m, c, Hop{From: f.self()})
}

// send sends one request to a member. Its error wraps one of the errors above.
func (f *Forwarder) send(r *http.Request, m Member, c Call, hop Hop) (*peerResponse, error) {
	switch err := f.liveness.Admit(r.Context(), m.peer()); {
	case errors.Is(err, liveness.ErrSilent):
		return nil, fmt.Errorf("%w: %w", errUnsent, err)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", errNoResponse, err)
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	a := f.startAttempt(cancel, f.AnswerTimeout+c.ExtraWait)
	if a.traced {
		ctx = httptrace.WithClientTrace(ctx, a.trace(f.AnswerTimeout+c.ExtraWait, c.Header))
	}
	var waiting *liveness.Request
	if kind := liveness.KindOf(ctx); kind == liveness.Repeatable || kind == liveness.Patient || c.Transparent { // other requests have a short timeout
		waiting = f.liveness.Watch(m.peer(), kind, cancel)
		waiting.Stall.Begin()
	}
	resp, err := f.roundTrip(ctx, r, m, c, hop)
	f.liveness.Unwatch(waiting)
	inTime := a.end() && !errors.Is(context.Cause(ctx), liveness.ErrSilent)
	if err == nil && inTime {
		f.liveness.Responded(m.peer())
		return f.checkAccepted(&peerResponse{resp, cancel})
	}
	if err == nil {
		err = errors.Join(errTimeout, resp.Body.Close())
	}
	err = f.classify(ctx, a, err)
	cancel(nil)
	return nil, err
}

func (f *Forwarder) roundTrip(ctx context.Context, r *http.Request, m Member, c Call, hop Hop) (*http.Response, error) {
	req, err := f.newRequest(ctx, r, m, c)
	if err != nil {
		return nil, err
	}
	hop.writeTo(req.Header)
	if f.TransportSigns {
		f.Seal.address(req.Header, m.ID)
	} else {
		f.Seal.Sign(req, m.ID, c.Body)
	}
	return f.Transport.RoundTrip(req)
}

// classify wraps a transport error in errNoSocket, errUnsent, errNoResponse or ErrConnClosed.
func (f *Forwarder) classify(ctx context.Context, a *attempt, err error) error {
	unsent := a.traced && !a.connected.Load() || !a.traced && f.Unsent(err)
	switch {
	case unsent && dialerr.NoSocket(err):
		return fmt.Errorf("%w: %w", errNoSocket, err)
	case unsent && ctx.Err() != nil:
		return fmt.Errorf("%w: %w: %w", errUnsent, context.Cause(ctx), err)
	case unsent:
		return fmt.Errorf("%w: %w", errUnsent, err)
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %w", errNoResponse, context.Cause(ctx))
	default:
		return fmt.Errorf("%w: %w", ErrConnClosed, err)
	}
}

// checkAccepted returns a, or an error if a says that the member rejected the signature.
func (f *Forwarder) checkAccepted(a *peerResponse) (*peerResponse, error) {
	switch why := a.rejection(http.StatusUnauthorized, refusedHeader); why {
	case "":
		return a, nil
	case brokenSignature:
		a.discard()
		return nil, errWrongSecret
	case notForUs:
		a.discard()
		return nil, errWrongNode
	default:
		a.discard()
		return nil, fmt.Errorf("%w: %.32s", errSignatureRejected, why)
	}
}

// rejection returns the value of the header in which a member explains why it did not accept the request. It returns "" if the
// status differs or the member responded as the owner, because an owner may relay a target's header of the same name.
func (a *peerResponse) rejection(status int, header string) string {
	if a.StatusCode != status || a.Header.Get(OwnerHeader) != "" {
		return ""
	}
	return a.Header.Get(header)
}

// newRequest builds the request to a member. It copies the method, path and query of the client's request, but none of its
// headers.
func (f *Forwarder) newRequest(ctx context.Context, r *http.Request, m Member, c Call) (*http.Request, error) {
	u, err := url.Parse(m.Address)
	if err != nil {
		return nil, err
	}
	u.Path, u.RawPath = r.URL.Path, r.URL.RawPath
	u.RawQuery, u.ForceQuery = r.URL.RawQuery, r.URL.ForceQuery
	header := make(http.Header, len(c.Header)+10)
	maps.Copy(header, c.Header)
	if !c.Transparent {
		header["Accept-Encoding"] = []string{"identity"} // the response is relayed unchanged
		header["User-Agent"] = []string{"aquifer"}
	}
	req := &http.Request{
		Method: r.Method, URL: u, Host: u.Host, Header: header,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Body: http.NoBody,
	}
	if len(c.Body) > 0 {
		req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(c.Body)), nil }
		req.Body, _ = req.GetBody()
		req.ContentLength = int64(len(c.Body))
	}
	return req.WithContext(ctx), nil
}

// self returns this node's ID.
func (f *Forwarder) self() string { return f.Owners.candidates.get().roster.Self.ID }
