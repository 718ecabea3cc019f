package carry

import (
	"net/http"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
)

const (
	// progressInterval is well below the silence after which an owner takes a backend for stalled.
	progressInterval = 4 * time.Second
	// openingDelay is how long the headers of a model's stream wait for its first output, so that one report has both.
	openingDelay = 100 * time.Millisecond
	// maxPendingBytes is the size from which a report does not wait.
	maxPendingBytes = 32 << 10
	// reportTimeout is how long an owner that reads nothing may delay the client.
	reportTimeout = 5 * time.Second
)

// reporter writes the response to an order. It is safe for concurrent use.
//
// A part that follows a silence is reported at once, and later ones at an interval. The owner therefore never sees a
// longer silence than the backend's own, or than that interval.
//
// Of consecutive parts with only generated output, it reports the last. It replaces each event of the others with an
// empty one, so that the owner counts the same events, and estimates the same tokens.
type reporter struct {
	interval time.Duration
	lost     atomic.Bool // the owner no longer reads the reports

	lock    chan struct{}    // guards the fields below; virtual time would not pass a wait for a mutex
	out     *httpcopy.Writer // nil after the last report
	empty   string           // an empty event
	next    report
	latest  []byte // the latest part, if that has only output
	events  int    // in latest
	timer   *time.Timer
	waiting bool // the timer runs
}

// newReporter returns the reporter for a request with the given timeout, which may be 0.
func newReporter(w http.ResponseWriter, timeout time.Duration) *reporter {
	r := &reporter{interval: progressInterval, lock: make(chan struct{}, 1), out: httpcopy.NewWriter(w, reportTimeout)}
	if timeout > 0 {
		r.interval = min(r.interval, timeout/4)
	}
	w.Header()["Content-Type"] = []string{"application/cbor-seq"}
	w.Header()["X-Accel-Buffering"] = []string{"no"}
	return r
}

func (r *reporter) unlock()      { <-r.lock }
func (r *reporter) markLost()    { r.lost.Store(true) }
func (r *reporter) isLost() bool { return r.lost.Load() }

// begin reports the headers of a response. If mayWait is set, they wait for openingDelay or an urgent part.
func (r *reporter) begin(resp *http.Response, carriable, mayWait bool) {
	r.lock <- struct{}{}
	defer r.unlock()
	r.empty = llm.FormatOf(resp.Header).EmptyEvent()
	r.next = report{
		Status: resp.StatusCode, Header: resp.Header, Length: resp.ContentLength, Carriable: carriable,
		Trailer: resp.Trailer.Clone(), // the end of the body changes it
	}
	if mayWait {
		r.wait(openingDelay)
	} else {
		r.flush()
	}
}

// addOpening is add for events that only announce a response. They are urgent unless the headers are still waiting.
func (r *reporter) addOpening(part []byte) {
	r.lock <- struct{}{}
	urgent := r.next.Status == 0
	r.unlock()
	r.add(part, urgent)
}

// add reports a part of the body as it is.
func (r *reporter) add(part []byte, urgent bool) {
	r.lock <- struct{}{}
	defer r.unlock()
	r.keepLatest()
	r.next.Data = append(r.next.Data, part...)
	if urgent || !r.waiting || len(r.next.Data) >= maxPendingBytes {
		r.flush()
	}
}

// addOutput is add for a part that has only generated output, in the given number of events.
func (r *reporter) addOutput(part []byte, events int) {
	r.lock <- struct{}{}
	defer r.unlock()
	r.next.Elided = r.next.Elided || len(r.latest) > 0
	for range r.events {
		r.next.Data = append(r.next.Data, r.empty...)
	}
	r.latest, r.events = append(r.latest[:0], part...), events
	if !r.waiting || len(r.next.Data) >= maxPendingBytes {
		r.flush()
	}
}

func (r *reporter) keepLatest() {
	r.next.Data = append(r.next.Data, r.latest...)
	r.latest, r.events = r.latest[:0], 0
}

// flush sends the next report, and starts the interval.
func (r *reporter) flush() {
	r.keepLatest()
	if !r.isLost() && r.out.Send(encode(&r.next)) != nil {
		r.markLost()
	}
	r.next = report{Data: r.next.Data[:0]}
	r.wait(r.interval)
}

func (r *reporter) wait(d time.Duration) {
	r.waiting = true
	if r.timer == nil {
		r.timer = time.AfterFunc(d, r.tick)
	} else {
		r.timer.Reset(d)
	}
}

func (r *reporter) tick() {
	r.lock <- struct{}{}
	defer r.unlock()
	r.waiting = false
	isPending := r.next.Status != 0 || len(r.next.Data)+len(r.latest) > 0
	if isPending && r.out != nil {
		r.flush()
	}
}

// end adds the rest of the body to the last report. The server sends it when the handler returns.
func (r *reporter) end(last report) {
	r.lock <- struct{}{}
	defer r.unlock()
	if r.next.Status != 0 {
		r.flush()
	}
	r.keepLatest()
	last.Data, last.Elided = r.next.Data, r.next.Elided
	_ = r.out.Write(encode(&last)) // an owner that misses it has lost the connection
	r.out = nil
	if r.timer != nil {
		r.timer.Stop()
	}
}

// interimReports is the http.ResponseWriter for a backend's interim responses.
type interimReports struct {
	reporter *reporter
	header   http.Header
}

func (i interimReports) Header() http.Header { return i.header }

func (i interimReports) WriteHeader(status int) {
	i.reporter.begin(&http.Response{StatusCode: status, Header: i.header}, false, false)
}

func (interimReports) Write([]byte) (int, error) { return 0, http.ErrBodyNotAllowed }
