package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"time"
)

// Sealer signs and encrypts pings, so that the control plane can authenticate this node and others cannot read them.
type Sealer interface {
	// Introduce performs the handshake with the control plane, unless that is already done. It may make requests, bounded by ctx.
	// A failure shows in the result of Seal.
	Introduce(ctx context.Context, to *url.URL)
	// Seal returns the headers and the body to send in place of body. It is called for each attempt and must not make requests.
	// An error fails the attempt.
	Seal(to *url.URL, body []byte) (http.Header, []byte, error)
}

// handshakeTimeout bounds Sealer.Introduce. It allows for two requests of 5 s each.
const handshakeTimeout = 10 * time.Second

func (r *Registration) introduce(ctx context.Context) {
	if r.Sealer == nil || ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	r.Sealer.Introduce(ctx, r.to)
}

// message is the body of a ping.
type message struct {
	Port       string `json:"port"`
	State      State  `json:"state"`
	ReportedAt string `json:"reported_at"` // RFC 3339, UTC, whole seconds
	*Report
}

// ping makes one attempt to report a state. Anything but a complete 2xx response is an error.
func (r *Registration) ping(ctx context.Context, state State) error {
	ctx, cancel := context.WithTimeoutCause(ctx, attemptLimit(r.Interval), errTimeout)
	defer cancel()
	req, err := r.request(ctx, state)
	if err != nil {
		return err
	}
	resp, err := r.Transport.RoundTrip(req)
	if err != nil {
		return withCause(ctx, err)
	}
	defer func() { _ = resp.Body.Close() }()
	return withCause(ctx, checkResponse(resp))
}

var errTimeout = errors.New("timed out waiting for a response")

// withCause replaces a non-nil err with the cancellation cause of ctx, if ctx is done.
func withCause(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func (r *Registration) request(ctx context.Context, state State) (*http.Request, error) {
	m := message{Port: r.Port, State: state, ReportedAt: r.Now().UTC().Format(time.RFC3339)}
	if r.Report != nil {
		m.Report = new(r.Report())
	}
	body, err := json.Marshal(m)
	if err != nil {
		return nil, err
	}
	header := http.Header{}
	if r.Sealer != nil {
		if header, body, err = r.Sealer.Seal(r.to, body); err != nil {
			return nil, fmt.Errorf("seal: %w", err)
		}
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, r.URL, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "aquifer")
	maps.Copy(req.Header, header)
	return req, nil
}

// maxDrainBytes is how much of a response body is read so that its connection can be reused. The rest is ignored.
const maxDrainBytes = 64 << 10

// checkResponse drains a response, and returns an error if it is not a 2xx or is truncated.
func checkResponse(resp *http.Response) error {
	_, err := io.CopyN(io.Discard, resp.Body, maxDrainBytes)
	if resp.StatusCode < 200 || resp.StatusCode > 299 {
		return fmt.Errorf("status %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("response truncated: %w", err)
	}
	return nil
}
