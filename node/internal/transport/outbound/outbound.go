// Package outbound adapts an egress.Client for the requests that a node makes on its own behalf: to peers, to a control
// plane and to the drain webhook. These requests never follow redirects.
package outbound

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/network/sends"
)

// MaxReceiverBytes is how much of a webhook receiver's response is read. Only the status and the headers matter, but a
// response that is read to its end leaves the connection reusable.
const MaxReceiverBytes = 64 << 10

// Transport is an http.RoundTripper that sends through Client, so that code written for net/http cannot bypass the egress guard.
type Transport struct{ Client *egress.Client }

// RoundTrip implements http.RoundTripper.
func (t Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		var err error
		body, err = io.ReadAll(r.Body)
		_ = r.Body.Close()
		if err != nil {
			return nil, err
		}
	}
	header, webSocket := r.Header, httpcopy.IsWebSocket(r.Header)
	if webSocket { // the client sets the hop-by-hop headers
		header = maps.Collect(httpcopy.EndToEnd(header))
	}
	return t.Client.WithoutRedirects().Do(r.Context(), egress.Request{
		Method: r.Method, URL: r.URL.String(), Body: body, Header: fields(header), WebSocket: webSocket,
		Once: r.Header[sends.Header] != nil, // the forwarder resends it, with the new count
	})
}

// PostJSON posts body with extra headers and returns the response status. A response that breaks off within its first
// MaxReceiverBytes is an error, because it may come from an intermediary that did not get the receiver's complete response.
func (t Transport) PostJSON(ctx context.Context, url string, extra http.Header, body []byte) (int, error) {
	header := http.Header{"Content-Type": {"application/json"}}
	maps.Copy(header, extra)
	resp, err := t.Client.WithoutRedirects().Do(ctx, egress.Request{
		Method: http.MethodPost, URL: url, Body: body, Header: fields(header),
	})
	if err != nil {
		return 0, err
	}
	defer func() { _ = resp.Body.Close() }()
	if _, err := io.Copy(io.Discard, io.LimitReader(resp.Body, MaxReceiverBytes)); err != nil {
		return 0, fmt.Errorf("incomplete response: %w", err)
	}
	return resp.StatusCode, nil
}

// Unsent reports whether err proves that the server has not read the request.
func Unsent(err error) bool {
	var e *egress.Error
	return errors.As(err, &e) && !e.Sent
}

// fields iterates over a header, one name and value at a time.
func fields(h http.Header) func(yield func(name, value string) bool) {
	return func(yield func(name, value string) bool) {
		for name, values := range h {
			for _, v := range values {
				if !yield(name, v) {
					return
				}
			}
		}
	}
}
