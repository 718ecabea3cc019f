package dispatch

import (
	"errors"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
)

// errRejected stops the reading of a body that has turned out to be a rejection.
var errRejected = errors.New("the body is a rejection")

// readInference reads the 200 of a model API into o. It runs after Observe, whose wrappers may mask an API key that an error quotes.
func (d *Dispatcher) readInference(resp *http.Response, c *Call, body *bodyReader, o *Outcome) error {
	events, ok := resp.Body.(*llm.Reader) // Observe adds one if the caller needs the usage
	if !ok {
		events = llm.NewReader(resp.Body, resp.Header, true)
	}
	b := &inBand{events: events, stream: resp.ContentLength < 0 && llm.FormatOf(resp.Header) != llm.Document}
	resp.Body = b
	relayed := c.Sink != nil && c.Sink.OfferOpening(resp, d.limit)
	if relayed {
		b.sink = c.Sink
	}
	return b.settle(c.URL, o, d.read(resp, c, body, o, relayed))
}

// inBand reads a model's 200, whose body may report a rejection in place of any output. The sink holds the response back until the
// first output.
type inBand struct {
	events *llm.Reader
	sink   *sink.Attempt // nil unless it has taken the response
	stream bool          // the body is a stream of events of unknown length

	begun, failed bool // Read has acted on the end of the opening events, and on the first error
	status        int  // of the rejection, or 0 if there is none
}

// Read implements io.Reader. It returns errRejected after a rejection that no client has seen.
func (b *inBand) Read(p []byte) (int, error) {
	n, err := b.events.Read(p)
	if f := b.events.Failure(); f != nil && !b.failed {
		b.failed = true
		b.status = b.withdraw(f)
		if b.status != 0 {
			return 0, errRejected
		}
	}
	inOpening := b.sink != nil && !b.begun
	if inOpening && (err != nil || !b.events.Opening()) {
		b.begun = true
		b.sink.EndOpening(b.stream && err == nil)
	}
	return n, err
}

// Close closes the body.
func (b *inBand) Close() error { return b.events.Close() }

// withdraw takes the response back from the sink if f is a rejection. It returns the rejection's status, or 0 if the response stands.
func (b *inBand) withdraw(f *llm.Failure) int {
	if f.AfterOutput {
		return 0
	}
	status := ratelimit.StatusOfError(f.Body, f.Exception)
	if status == 0 || b.sink == nil {
		return status
	}
	if withdrawn := b.sink.Withdraw(); !withdrawn {
		return 0
	}
	return status
}

// settle adds what the body has reported to o, and returns what remains of the error with which the reading ended. A rejection
// becomes the ordinary error response that it stands for.
func (b *inBand) settle(url string, o *Outcome, err error) error {
	if b.status == 0 {
		o.ErrorInBody = b.events.Verdict(url) != ""
		return err
	}
	f := b.events.Failure()
	o.Status, o.Body, o.Truncated, o.Trailer = b.status, f.Body, false, nil
	o.Header = rejectionHeader(o.Header, f)
	ratelimit.AddRetryAfter(o.Status, o.Header, o.Body, time.Now())
	return nil
}

// rejectionHeader returns the headers of a 200 for a response whose body is the error f.
func rejectionHeader(h http.Header, f *llm.Failure) http.Header {
	h = h.Clone()
	h.Del("Content-Encoding")
	h.Del("Content-Length")
	h.Set("Content-Type", "application/json")
	if f.Exception != "" {
		h.Set("X-Amzn-Errortype", f.Exception)
	}
	return h
}
