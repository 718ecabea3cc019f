// Package client is the Go client for a node's HTTP API.
//
// It works over any http.RoundTripper. InProcess returns one that calls a handler directly, without a socket. Map runs many
// jobs, and waits out rejections and restarts. Wait, event streams and response bodies reconnect, and ResumingTransport does
// the same for an SDK's calls through a route. The other methods do not retry. A caller may safely retry Submit, because the
// idempotency key prevents a second job.
//
// An error response from the node is returned as an *Error, which wraps a *fault.Error.
package client

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/display"
)

// Defaults of a Client.
const (
	DefaultMaxBytes   = 64 << 20
	DefaultReconnects = 8
)

// TokenVariable is the environment variable that holds the default of Client.Token.
const TokenVariable = "AQUIFER_TOKEN" //nolint:gosec // the name of a variable

// Client is a client of one node, or of a gateway in front of several. Set its fields before the first use. After that it is
// safe for concurrent use.
type Client struct {
	// MaxBytes limits the size of a response body and of each event in a stream.
	MaxBytes int
	// Reconnects is the number of consecutive failed attempts to resume a stream before the client gives up.
	Reconnects int
	// Token is sent as a bearer token with each request, unless it is empty. New sets Token from AQUIFER_TOKEN.
	Token string

	base      string
	transport http.RoundTripper
	slots     chan struct{} // a semaphore for short requests; nil with the caller's own transport
	owners    *ownerCache
	waits     *waits
}

// New returns a client of the node at baseURL, such as http://localhost:8080. If transport is nil, the client uses
// a copy of http.DefaultTransport, and short requests queue for 256 connections. Streams and waits do not count.
func New(baseURL string, transport http.RoundTripper) (*Client, error) {
	u, err := url.Parse(baseURL)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || u.RawQuery != "" || u.Fragment != "" {
		return nil, fmt.Errorf("base URL must be http:// or https:// with a host and without a query, got %q",
			display.URL(baseURL))
	}
	var slots chan struct{}
	if transport == nil {
		transport = defaultTransport()
		slots = make(chan struct{}, maxShortRequests)
	}
	c := &Client{
		MaxBytes: DefaultMaxBytes, Reconnects: DefaultReconnects,
		Token: strings.TrimSpace(os.Getenv(TokenVariable)), //nolint:forbidigo // a client is not configured by node.FromEnv
		base:  strings.TrimSuffix(u.String(), "/"), transport: transport, slots: slots, owners: new(ownerCache),
	}
	c.waits = &waits{client: c}
	return c, nil
}

const maxShortRequests = 256

// defaultTransport keeps the connections of concurrent requests, of which http.DefaultTransport keeps two.
var defaultTransport = sync.OnceValue(func() http.RoundTripper {
	t, ok := http.DefaultTransport.(*http.Transport)
	if !ok {
		return http.DefaultTransport
	}
	t = t.Clone()
	t.MaxIdleConns = 4 * maxShortRequests
	t.MaxIdleConnsPerHost = maxShortRequests
	return t
})

// request is one request to the node.
type request struct {
	method, path string
	query        url.Values
	header       http.Header
	body         any  // sent as JSON unless nil
	waits        bool // the node may hold the request, so it needs no slot
	watched      bool // it fails after maxSilence without a byte
}

func (q request) String() string { return q.method + " " + q.path }

// queryOf returns a query with the parameters that are not empty.
func queryOf(params map[string]string) url.Values {
	query := url.Values{}
	for name, value := range params {
		if value != "" {
			query.Set(name, value)
		}
	}
	return query
}

// pathSegment escapes a name for a path. It also escapes dots, because a dot segment would name another path.
func pathSegment(name string) string { return strings.ReplaceAll(url.PathEscape(name), ".", "%2E") }

// send sends a request and returns the response, whatever its status. The caller must close the body.
func (c *Client) send(ctx context.Context, q request) (*http.Response, error) {
	target := c.base + q.path
	if len(q.query) > 0 {
		target += "?" + q.query.Encode()
	}
	var body io.Reader
	if q.body != nil {
		raw, err := json.Marshal(q.body)
		if err != nil {
			return nil, fmt.Errorf("request body: %w", err)
		}
		body = bytes.NewReader(raw)
	}
	req, err := http.NewRequestWithContext(ctx, q.method, target, body)
	if err != nil {
		return nil, err
	}
	maps.Copy(req.Header, q.header)
	if c.Token != "" {
		req.Header.Set("Authorization", "Bearer "+c.Token)
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", q, err)
	}
	return resp, nil
}

// validator is implemented by response types that can detect a response from something other than a node. valid checks a
// field that every version of the node sends.
type validator interface{ valid() bool }

// call sends a request and decodes the JSON body of a 2xx response into out. Any other status is an error.
func (c *Client) call(ctx context.Context, q request, out any) (_ http.Header, err error) {
	if c.slots != nil && !q.waits {
		select {
		case c.slots <- struct{}{}:
			defer func() { <-c.slots }()
		case <-ctx.Done():
			return nil, fmt.Errorf("%s: %w", q, ctx.Err())
		}
	}
	var silence *time.Timer
	if q.watched { // a deadline would also end a page that arrives over a slow link
		var cancel context.CancelCauseFunc
		ctx, cancel = context.WithCancelCause(ctx)
		defer cancel(nil)
		silence = time.AfterFunc(maxSilence, func() { cancel(errSilent) })
		defer silence.Stop()
	}
	resp, err := c.send(ctx, q)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	if resp.StatusCode/100 != 2 {
		return nil, c.responseError(q, resp)
	}
	var body io.Reader = resp.Body
	if q.watched {
		body = &idleTimeoutReader{body, silence}
	}
	raw, err := c.read(body)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", q, err)
	}
	if err := json.Unmarshal(raw, out); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", q, ErrForeign, err)
	}
	if t, ok := out.(validator); ok && !t.valid() {
		return nil, fmt.Errorf("%s: %w", q, ErrForeign)
	}
	return resp.Header, nil
}

// fetch sends a request and returns the decoded body of a 2xx response. Any other status is an error.
func fetch[T any](ctx context.Context, c *Client, q request) (T, error) {
	var out T
	_, err := c.call(ctx, q, &out)
	return out, err
}

var errOverMaxBytes = errors.New("the response is larger")

// read reads a response body of at most MaxBytes.
func (c *Client) read(r io.Reader) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(r, int64(c.MaxBytes)+1))
	if err == nil && len(raw) > c.MaxBytes {
		err = fmt.Errorf("%w than %d bytes", errOverMaxBytes, c.MaxBytes)
	}
	return raw, err
}

// header returns a protocol header under its preferred prefix, or else under its alias.
func header(h http.Header, name string) string {
	if v := h.Get("X-Aqueduct-" + name); v != "" {
		return v
	}
	return h.Get("X-Aquifer-" + name)
}
