// Package discovery fetches the L8 documents of other services and caches what the node has learned about each origin.
package discovery

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"
)

const (
	// Timeout limits one request.
	Timeout = 5 * time.Second
	// maxBytes limits a response body. Metadata with request schemas is the largest.
	maxBytes = 1 << 20
)

// StatusError is a response other than 200.
type StatusError int

// Error returns the status.
func (e StatusError) Error() string { return fmt.Sprintf("status %d", int(e)) }

// Get returns the body of a 200 response from url.
func Get(ctx context.Context, transport http.RoundTripper, url string) ([]byte, error) {
	return exchange(ctx, transport, http.MethodGet, url, nil)
}

// Post sends v as JSON and returns the body of a 200 response.
func Post(ctx context.Context, transport http.RoundTripper, url string, v any) ([]byte, error) {
	body, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return exchange(ctx, transport, http.MethodPost, url, body)
}

func exchange(ctx context.Context, transport http.RoundTripper, method, url string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/json")
	req.Header.Set("User-Agent", "aquifer")
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxBytes+1)) // also for an error page, so that the connection is reusable
	switch {
	case resp.StatusCode != http.StatusOK:
		return nil, StatusError(resp.StatusCode)
	case err != nil:
		return nil, err
	case len(raw) > maxBytes:
		return nil, fmt.Errorf("the response is larger than %d bytes", maxBytes)
	}
	return raw, nil
}
