package carry

import (
	"bytes"
	"net/http"
	"strings"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/internal/wire/mcpwire"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// breakEven is the number of events from which an order and its reports cost less than relaying them.
	breakEven = 12
	// assumedEvents stands for the streams of a kind before the first. Fourteen short ones then end the offers.
	assumedEvents = 64
	// maxEvents caps what one stream adds to the average, which is enough to restart the offers.
	maxEvents = 256
	// recentStreams is about how many streams the average covers.
	recentStreams = 8
	// maxKinds bounds the table, because clients choose the paths.
	maxKinds = 4096
)

// kind is a class of calls whose responses have similar lengths: a route's streamed model calls, or one path of a site.
type kind struct {
	hash   uint64
	stated bool // the request asks for a stream
}

// kindOf returns false for a call that no other node than its owner may send.
func kindOf(r *http.Request, route *routing.Route, q *job.Request) (k kind, ok bool) {
	switch {
	case !q.Attached, !q.Web && route.ResumeFor > 0: // a repeat looks for the response at the owner
		return k, false
	case q.Method == http.MethodHead, httpcopy.IsWebSocket(r.Header):
		return k, false
	case mcpwire.IsMCP(r.Header), mcpwire.SessionInQuery(q.URL) != "": // the owner may hold back any of its messages
		return k, false
	case !q.Web:
		return kind{xxhash.Sum64String(route.Name), true}, modelapi.MayAskForStream(q.URL, q.Body)
	}
	var hash xxhash.Digest
	hash.Reset()
	for segment := range strings.SplitSeq(r.URL.Path, "/") {
		if !strings.ContainsAny(segment, "0123456789") { // else it may be the ID of a chat
			_, _ = hash.WriteString(segment)
		}
		_, _ = hash.WriteString("/")
	}
	_, _ = hash.WriteString(q.Method)
	stated := strings.Contains(r.Header.Get("Accept"), "text/event-stream")
	startsMCP := stated && bytes.Contains(q.Body, []byte(`"jsonrpc"`))
	return kind{hash.Sum64(), stated}, !startsMCP
}

// isStream reports whether a response of unknown length is one that its client reads while it is generated.
func isStream(status int, h http.Header) bool {
	isText := strings.HasPrefix(h.Get("Content-Type"), "text/plain")
	return status == http.StatusOK && (isText || llm.FormatOf(h) != llm.Document)
}

// lengths holds the average number of events in the recent responses of each kind. The zero value is ready for
// concurrent use.
type lengths struct {
	mu      sync.Mutex
	average map[uint64]float64
}

// pays reports whether a call of a kind is likely to be cheaper if it is carried.
func (l *lengths) pays(k kind) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	average, known := l.average[k.hash]
	if !known {
		return k.stated
	}
	return average >= breakEven
}

// add records a successful response.
func (l *lengths) add(k kind, events int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	length := float64(min(events, maxEvents))
	average, known := l.average[k.hash]
	switch {
	case known:
	case k.stated:
		average = assumedEvents
	case events >= breakEven:
		average = length
	default: // an ordinary page needs no entry
		return
	}
	if l.average == nil || !known && len(l.average) >= maxKinds {
		l.average = map[uint64]float64{}
	}
	l.average[k.hash] = average + (length-average)/recentStreams
}

// eventCounter counts the writes of a streamed response. Events that arrive together count once, and also cost as one.
type eventCounter struct {
	http.ResponseWriter
	status   int
	isStream bool
	events   int
}

func (c *eventCounter) WriteHeader(status int) {
	c.status, c.isStream = status, isStream(status, c.Header())
	c.ResponseWriter.WriteHeader(status)
}

func (c *eventCounter) Write(p []byte) (int, error) {
	if c.isStream {
		c.events++
	}
	return c.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (c *eventCounter) Unwrap() http.ResponseWriter { return c.ResponseWriter }
