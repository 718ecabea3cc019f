package bundle

import (
	"cmp"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"runtime/debug"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/gather"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/stack"
)

const (
	contentType = "application/vnd.aquifer.bundle"
	// maxBundleBytes leaves room for the headers of each request.
	maxBundleBytes = 1 << 20
	writeTimeout   = 30 * time.Second
)

// Serve passes the requests of a bundle to next, all at once, and sends their responses as they come. The caller must have
// authenticated the sender.
func Serve(w http.ResponseWriter, r *http.Request, next http.Handler, log *slog.Logger) {
	requests, err := readRequests(w, r)
	if err != nil {
		httpjson.Error(w, http.StatusBadRequest, "the bundle cannot be read: "+err.Error())
		return
	}
	served := make(chan *response, len(requests))
	largeBytes := new(atomic.Int64)
	for i, request := range requests {
		go func() {
			stack.Grow()
			resp := &response{position: i, header: make(http.Header, 16)}
			if request.Method == http.MethodGet {
				resp.largeBytes = largeBytes
			}
			resp.serve(next, request, log)
			served <- resp
		}()
	}
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("X-Accel-Buffering", "no") // a proxy between the members must not hold the early responses
	out := httpcopy.NewWriter(w, writeTimeout)
	var frames, scratch []byte
	for left := len(requests); left > 0; frames = frames[:0] {
		take := func() {
			scratch = (<-served).appendTo(scratch[:0])
			frames = append(appendNumber(frames, len(scratch)), scratch...)
			left--
		}
		take()
		gather.While(func() bool {
			ready := len(served)
			for range ready {
				take()
			}
			return ready > 0 && left > 0
		})
		// After an error, the loop only waits for the handlers. The sender gives up the responses that it lacks.
		if left > 0 {
			_ = out.Send(frames)
			continue
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(frames))) // has no effect after an earlier write
		_ = out.Write(frames)
	}
}

func readRequests(w http.ResponseWriter, r *http.Request) (requests []*http.Request, _ error) {
	var body strings.Builder
	body.Grow(int(min(max(r.ContentLength, 0), maxBundleBytes)))
	if _, err := io.Copy(&body, http.MaxBytesReader(w, r.Body, maxBundleBytes)); err != nil {
		return nil, err
	}
	for d := (decoder{rest: body.String()}); d.rest != ""; {
		q := r.WithContext(r.Context())
		q.Method, q.URL = d.string(), &url.URL{Path: d.string(), RawQuery: d.string()}
		q.RequestURI, q.Header = q.URL.RequestURI(), d.header()
		content := d.string()
		q.Body, q.ContentLength = io.NopCloser(strings.NewReader(content)), int64(len(content))
		if d.err != nil || !carries(q.Method, q.URL.Path) || len(requests) == gather.MaxItems {
			return nil, errMalformed
		}
		requests = append(requests, q)
	}
	return requests, nil
}

// response is the http.ResponseWriter of a request in a bundle.
type response struct {
	position int
	// largeBytes is what the large responses of the bundle have written. It is nil unless the request can be sent again.
	largeBytes *atomic.Int64

	status   int
	header   http.Header
	body     []byte
	tooLarge bool
}

// serve runs a handler. Like http.Server, it survives a panic.
func (w *response) serve(h http.Handler, r *http.Request, log *slog.Logger) {
	defer func() {
		if cause := recover(); cause != nil {
			log.ErrorContext(r.Context(), "handler panicked", "path", r.URL.Path, "error", cause, "stack", string(debug.Stack()))
			w.status = statusAborted
		}
	}()
	// After several large responses this one is likely large too, and the member would produce it twice.
	if w.largeBytes != nil && w.largeBytes.Load() > 2*maxResponseBytes {
		w.tooLarge = true
		return
	}
	h.ServeHTTP(w, r)
}

func (w *response) appendTo(b []byte) []byte {
	b = appendNumber(b, w.position)
	if w.tooLarge {
		return appendHeader(appendNumber(b, statusTooLarge), nil)
	}
	return append(appendHeader(appendNumber(b, cmp.Or(w.status, http.StatusOK)), w.header), w.body...)
}

func (w *response) Header() http.Header { return w.header }

func (w *response) WriteHeader(status int) {
	if w.status == 0 && status >= http.StatusOK {
		w.status = status
	}
}

var errTooLarge = errors.New("the response is too large for a bundle")

func (w *response) Write(b []byte) (int, error) {
	if w.tooLarge = w.tooLarge || !w.reserve(len(b)); w.tooLarge {
		return 0, errTooLarge
	}
	w.body = append(w.body, b...)
	return len(b), nil
}

// reserve reports whether the bundle has room for n more bytes of the response.
func (w *response) reserve(n int) bool {
	size := len(w.body) + n
	if w.largeBytes == nil || size <= smallResponseBytes {
		return true
	}
	if len(w.body) <= smallResponseBytes { // the earlier writes have not been counted
		n = size
	}
	return w.largeBytes.Add(int64(n)) <= maxResponseBytes
}

// SetReadDeadline saves http.ResponseController the cost of an error. The request is in memory.
func (*response) SetReadDeadline(time.Time) error { return nil }
