package bundle

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/gather"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
)

// retryBundlesAfter is how long a member that has rejected a bundle gets single requests.
const retryBundlesAfter = time.Minute

// Transport is an http.RoundTripper that bundles the requests for each member. It is safe for concurrent use.
//
// If Next cannot send a bundle, each of its requests gets that error, so the caller can still tell whether the member may have read
// it. A request whose context ends leaves the bundle running: that keeps the connection, and the member may still serve the request.
type Transport struct {
	// Next sends the bundles, and the requests that go alone.
	Next http.RoundTripper
	// ReceiverHeader names the request header that has the member's ID.
	ReceiverHeader string
	// Timeout bounds a bundle, including all of its responses.
	Timeout time.Duration

	waiting atomic.Int64 // the requests that a bundle may hold, and that have no response yet
	open    gather.Groups[member, *call]

	mu       sync.Mutex // guards rejected
	rejected map[member]time.Time
}

type member struct{ id, host string }

// call is a request in a bundle.
type call struct {
	request *http.Request
	// done is closed once the fields below are set. If both are nil, the request must be sent alone.
	done     chan struct{}
	response *http.Response
	err      error
}

// RoundTrip implements http.RoundTripper. A request with a body needs GetBody.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	// A probe must show the state of a connection of its own, and its response can be large.
	if !carries(r.Method, r.URL.Path) || r.ContentLength > maxBodyBytes || liveness.KindOf(r.Context()) == liveness.Probe {
		return t.Next.RoundTrip(r)
	}
	defer t.waiting.Add(-1)
	to := member{r.Header.Get(t.ReceiverHeader), r.URL.Host}
	if t.waiting.Add(1) == 1 || t.rejectsBundles(to) {
		return t.Next.RoundTrip(r)
	}
	c := &call{request: r, done: make(chan struct{})}
	if calls := t.open.Join(to, c); len(calls) == 1 {
		return t.Next.RoundTrip(r)
	} else if calls != nil {
		go t.send(to, calls)
	}
	select {
	case <-c.done:
	case <-r.Context().Done():
		return nil, context.Cause(r.Context())
	}
	if c.response == nil && c.err == nil {
		return t.Next.RoundTrip(r)
	}
	return c.response, c.err
}

func (t *Transport) rejectsBundles(m member) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, ok := t.rejected[m]
	return ok && time.Since(at) < retryBundlesAfter
}

func (t *Transport) recordRejection(m member) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rejected == nil {
		t.rejected = make(map[member]time.Time)
	}
	maps.DeleteFunc(t.rejected, func(_ member, at time.Time) bool { return time.Since(at) >= retryBundlesAfter })
	t.rejected[m] = time.Now()
}

// send sends a bundle, and ends each of its calls.
func (t *Transport) send(to member, calls []*call) {
	ctx, cancel := context.WithTimeout(context.Background(), t.Timeout)
	defer cancel()
	resp, err := t.Next.RoundTrip(t.newRequest(ctx, to, calls))
	if err == nil {
		defer resp.Body.Close()
		err = t.receive(to, resp, calls)
	}
	for _, c := range calls {
		if c == nil {
			continue
		}
		if c.request.Method != http.MethodGet { // Next would have resent a GET after a connection that was just closed
			c.err = err
		}
		close(c.done)
	}
}

func (t *Transport) newRequest(ctx context.Context, to member, calls []*call) *http.Request {
	body := make([]byte, 0, len(calls)<<10)
	for _, c := range calls {
		r := c.request
		body = appendString(appendString(appendString(body, r.Method), r.URL.Path), r.URL.RawQuery)
		body = appendNumber(appendHeader(body, r.Header), int(r.ContentLength))
		if r.ContentLength > 0 {
			content, _ := r.GetBody() // it is in memory
			start := len(body)
			body = slices.Grow(body, int(r.ContentLength))[:start+int(r.ContentLength)]
			_, _ = io.ReadFull(content, body[start:])
		}
	}
	u := calls[0].request.URL
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, u.Scheme+"://"+u.Host+Path, bytes.NewReader(body)) // u is valid
	r.Header = http.Header{t.ReceiverHeader: {to.id}, "Accept-Encoding": {"identity"}, "Content-Type": {contentType}}
	return r
}

// receive ends the calls that get a response, and sets them to nil in the list. It returns the error of the others, or nil if they
// must go alone.
func (t *Transport) receive(to member, resp *http.Response, calls []*call) error {
	switch {
	case resp.StatusCode == http.StatusOK && resp.Header.Get("Content-Type") == contentType:
		if err := receiveFrames(bufio.NewReaderSize(resp.Body, 16<<10), calls); err != nil {
			return fmt.Errorf("the bundle's response broke off: %v", err) //nolint:errorlint // must not pass for an unsent request
		}
	case resp.StatusCode/100 == 4: // none of the requests was served
		_, _ = io.CopyN(io.Discard, resp.Body, maxResponseBytes) // keeps the connection
		t.recordRejection(to)
	default: // a proxy has responded in the member's place, as it would have to each request
		body, _ := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
		for _, c := range calls {
			c.respond(resp.StatusCode, resp.Header.Clone(), string(body))
		}
	}
	return nil
}

var errAborted = errors.New("the member has aborted the response")

func receiveFrames(r *bufio.Reader, calls []*call) error {
	for range calls {
		frame, err := readFrame(r)
		if err != nil {
			return err
		}
		position, status, header := frame.number(), frame.number(), frame.header()
		if frame.err != nil || position >= len(calls) || calls[position] == nil {
			return errMalformed
		}
		c := calls[position]
		switch calls[position] = nil; status {
		case statusTooLarge:
		case statusAborted:
			c.err = errAborted
		default:
			c.respond(status, header, frame.rest)
		}
		close(c.done)
	}
	_, _ = r.ReadByte() // reaches the end of the body, which keeps the connection
	return nil
}

func (c *call) respond(status int, header http.Header, body string) {
	c.response = &http.Response{StatusCode: status, Header: header, ContentLength: int64(len(body)), Body: io.NopCloser(strings.NewReader(body))}
}
