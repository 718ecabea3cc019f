package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
)

const (
	keyHeader        = "Idempotency-Key"
	retryCountHeader = "X-Stainless-Retry-Count"

	cancelTimeout = 2 * time.Second
	maxErrorBytes = 1 << 20
	maxUnfinished = 1024
	unfinishedTTL = 2 * time.Minute // an SDK may wait for a draining node's Retry-After, up to 60 s
)

// ResumingTransport is an http.RoundTripper whose calls through a node's routes survive a lost connection, without a second
// call to the target. Requests whose path lacks /via/ pass through unchanged. The zero value is ready to use.
//
// The transport adds an Idempotency-Key to a call that has none. It sends the call again if the connection fails before the
// response, and resumes a broken body at its offset. If an SDK retries a call that got no response from its job, the retry joins it.
// Closing a body early or ending its context cancels the job, unless the body ends within 250 ms or the caller set the key.
// Close waits for that. A call whose context ends before the response starts keeps running.
//
// A connection that has died silently is replaced. A web request, as on a route with api: http, is not resumed, and reaches its
// backend again only if its method is safe.
//
// The transport holds each request's body in memory. It removes Accept-Encoding, so that Base negotiates and decodes gzip.
//
// After 10 s of silence, the transport asks the node whether it has missed anything. That cannot help if the request
// never reached the node, or if the node stays unreachable. If the SDK's API key is an API token or an admin token of
// the node, also send X-Aqueduct-User-ID. Otherwise the transport cannot find a call that went silent before its
// response began.
type ResumingTransport struct {
	// Base sends the requests. If it is nil, the transport uses http.DefaultTransport.
	Base http.RoundTripper
	// ReconnectTimeout is how long to reconnect without progress. Zero means DefaultReconnectTimeout.
	ReconnectTimeout time.Duration

	mu         sync.Mutex
	unfinished []unfinishedCall // oldest first; identical calls may run at once
}

// unfinishedCall is a call that ended without a response from its job.
type unfinishedCall struct {
	retry   [sha256.Size]byte // the fingerprint of its next retry
	key     string
	expires time.Time
}

// RoundTrip implements http.RoundTripper. If a body cannot be resumed, Read returns an error that wraps io.ErrUnexpectedEOF
// and the cause.
func (t *ResumingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	base := t.Base
	if base == nil {
		base = http.DefaultTransport
	}
	prefix, _, ok := strings.Cut(req.URL.EscapedPath(), "/via/")
	if !ok {
		return base.RoundTrip(req)
	}
	body, err := readBody(req)
	if err != nil {
		return nil, err
	}
	d := newDownload(req.Context(), cmp.Or(t.ReconnectTimeout, DefaultReconnectTimeout))
	call := req.Clone(d.conns)
	call.Header.Del("Accept-Encoding")
	ownKey := call.Header.Get(keyHeader) == ""
	if ownKey {
		call.Header.Set(keyHeader, t.keyFor(call, body))
	}
	node := &Client{MaxBytes: maxErrorBytes, base: req.URL.Scheme + "://" + req.URL.Host + prefix, transport: base}
	resp, err := d.sendCall(node, call, body)
	if ownKey && (err != nil || outcomeUnknown(resp)) {
		t.remember(call, body)
	}
	if err != nil {
		return nil, d.fail(err)
	}

	d.id, d.header = header(resp.Header, "Job-Id"), followUpHeader(call.Header)
	if d.id != "" && header(resp.Header, "Attempt") != "" {
		if resp.Header.Get("Content-Encoding") == "" { // the node's offsets count decoded bytes
			d.client = node
		}
		if ownKey {
			d.abandoned = func() { cancelJob(d.conns, node, d.id, d.header) }
		}
	}
	resp.Request, resp.Body = req, d.start(resp)
	return resp, nil
}

// outcomeUnknown reports whether resp is a rejection or a gateway's error that names no job. The call may still be running, from
// this request or from an earlier one whose connection broke.
func outcomeUnknown(resp *http.Response) bool {
	return header(resp.Header, "Job-Id") == "" && (resp.StatusCode == http.StatusTooManyRequests || resp.StatusCode >= http.StatusInternalServerError)
}

// readBody reads and closes the body of req.
func readBody(req *http.Request) ([]byte, error) {
	if req.Body == nil {
		return nil, nil
	}
	body, err := io.ReadAll(req.Body)
	if err := errors.Join(err, req.Body.Close()); err != nil {
		return nil, fmt.Errorf("request body: %w", err)
	}
	return body, nil
}

// followUpHeader keeps the credentials for the node and for any gateway, and drops what describes the call.
func followUpHeader(call http.Header) http.Header {
	h := call.Clone()
	maps.DeleteFunc(h, func(name string, _ []string) bool {
		return slices.ContainsFunc([]string{"Content-", "If-", "Accept", "Expect", "Range", keyHeader}, func(prefix string) bool {
			return strings.HasPrefix(name, prefix)
		})
	})
	return h
}

// cancelJob cancels a job on a best-effort basis, even if ctx has ended.
func cancelJob(ctx context.Context, node *Client, id string, h http.Header) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelTimeout)
	defer cancel()
	_, _ = node.call(ctx, request{method: http.MethodPost, path: pathOf(id) + "/cancel", header: h}, &struct{}{})
}

// keyFor returns the key of the unfinished call that req retries, or a new key.
func (t *ResumingTransport) keyFor(req *http.Request, body []byte) string {
	count, err := strconv.Atoi(req.Header.Get(retryCountHeader))
	if err != nil || count <= 0 {
		return rand.Text()
	}
	retry := fingerprint(req, body, count)
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, c := range t.unfinished {
		if c.retry == retry && time.Now().Before(c.expires) {
			t.unfinished = slices.Delete(t.unfinished, i, i+1)
			return c.key
		}
	}
	return rand.Text()
}

// remember keeps the key of req for an SDK's next retry.
func (t *ResumingTransport) remember(req *http.Request, body []byte) {
	count, err := strconv.Atoi(req.Header.Get(retryCountHeader))
	if err != nil {
		return
	}
	c := unfinishedCall{fingerprint(req, body, count+1), req.Header.Get(keyHeader), time.Now().Add(unfinishedTTL)}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unfinished = append(t.unfinished[max(0, len(t.unfinished)+1-maxUnfinished):], c)
}

func fingerprint(req *http.Request, body []byte, retryCount int) [sha256.Size]byte {
	h := sha256.New()
	fmt.Fprintln(h, retryCount, req.Method, req.URL, req.Header.Get("X-Aqueduct-User-Id"))
	fmt.Fprintln(h, header(req.Header, "Order-Key"))
	for _, name := range catalog.APIKeyHeaders() {
		fmt.Fprintln(h, req.Header.Get(name))
	}
	h.Write(body)
	return [sha256.Size]byte(h.Sum(nil))
}
