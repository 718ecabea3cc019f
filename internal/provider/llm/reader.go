package llm

import (
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
)

// Format is the way in which a body is divided into events.
type Format uint8

// The formats.
const (
	Document       Format = iota // a single event, such as a JSON object
	SSE                          // server-sent events
	JSONLines                    // Ollama
	AWSEventStream               // Bedrock
)

// FormatOf returns the format that the headers of a response declare.
func FormatOf(h http.Header) Format {
	switch kind := h.Get("Content-Type"); {
	case strings.HasPrefix(kind, "text/event-stream"):
		return SSE
	case strings.HasPrefix(kind, "application/x-ndjson"):
		return JSONLines
	case strings.HasPrefix(kind, "application/vnd.amazon.eventstream"):
		return AWSEventStream
	}
	return Document
}

// Reader passes a response body through unchanged, and inspects it.
type Reader struct {
	Inspector
	// OnFirstToken, unless nil, is called by the Read that finds the first output of a stream.
	OnFirstToken func()
	// OnOutput, unless nil, is called by each Read that finds an event after the opening ones, or a part of a document.
	OnOutput func(streamed bool)

	body       io.ReadCloser
	firstToken int64 // Unix ns; a time.Time would put the Reader into the next size class
}

// NewReader wraps the body of a response. The other arguments are those of NewInspector.
func NewReader(body io.ReadCloser, h http.Header, inference bool) *Reader {
	r := &Reader{body: body}
	r.init(h, inference)
	return r
}

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (int, error) {
	n, err := r.body.Read(p)
	before := r.events.count
	r.Add(p[:n], err == io.EOF) // a wrapped io.EOF is a body that broke off
	if r.OnOutput != nil && n > 0 && r.events.begun {
		if streamed := r.events.format != Document; !streamed || r.events.count > before {
			r.OnOutput(streamed)
		}
	}
	if r.firstToken == 0 && r.events.output && r.events.format != Document {
		r.firstToken = time.Now().UnixNano()
		if r.OnFirstToken != nil {
			r.OnFirstToken()
		}
	}
	return n, err
}

// FirstTokenAt returns when the first output of a stream was read, if there was one.
func (r *Reader) FirstTokenAt() (time.Time, bool) {
	return time.Unix(0, r.firstToken), r.firstToken != 0
}

// Close closes the body.
func (r *Reader) Close() error {
	r.Inspector.Close()
	return r.body.Close()
}

// Inspector finds the usage and the error that a response body reports. Its memory does not grow with the body.
type Inspector struct {
	header    http.Header
	decoder   *contentcoding.Decoder // nil if the body is not compressed
	usage     scanner
	events    events
	inference bool
	ended     bool // the body was read to its end
}

// NewInspector returns an Inspector for a response whose headers are h. inference marks a response that should hold a model's
// result. Any other body has no errors and no opening events. The caller must call Close.
func NewInspector(h http.Header, inference bool) *Inspector {
	r := new(Inspector)
	r.init(h, inference)
	return r
}

func (r *Inspector) init(h http.Header, inference bool) {
	r.header, r.inference = h, inference
	r.events = events{format: FormatOf(h), opaque: !inference, usage: &r.usage}
	if codings := contentcoding.Of(h); codings != nil {
		r.decoder = contentcoding.NewDecoder((*content)(r), codings)
	}
}

// content receives the decoded body of an Inspector.
type content Inspector

// Write implements io.Writer.
func (c *content) Write(p []byte) (int, error) {
	c.add(p)
	return len(p), nil
}

func (c *content) add(p []byte) {
	framed := c.events.format == AWSEventStream && !c.events.opaque // each frame passes its content on
	c.events.add(p)
	if !framed {
		c.usage.inArray = c.events.inArray
		c.usage.scan(p)
	}
}

// Add reads the next piece of the body. last marks the end of a whole body.
func (r *Inspector) Add(p []byte, last bool) {
	if r.ended {
		return
	}
	r.ended = last
	if r.decoder == nil {
		(*content)(r).add(p)
	} else {
		r.decoder.Add(p, last)
	}
	if len(p) > 0 && r.undecodable() {
		r.events.stop()
	}
	if last {
		r.events.end()
	}
}

// Close releases the Inspector's buffers. Its findings remain.
func (r *Inspector) Close() {
	if r.decoder != nil {
		r.decoder.Close()
	}
	r.events.release()
}

func (r *Inspector) undecodable() bool { return r.decoder != nil && r.decoder.Err() != nil }

// Ended reports whether the body was read to its end.
func (r *Inspector) Ended() bool { return r.ended }

// Whole reports whether a stream has had its last event, or the body has ended without breaking off.
func (r *Inspector) Whole() bool { return r.events.closed || r.ended && r.events.flaw != brokenOff }

// Opening reports whether the body has had nothing but white space, comments and events that announce a response.
func (r *Inspector) Opening() bool { return !r.events.begun }

// Events returns how many events a stream has had.
func (r *Inspector) Events() int { return r.events.count }

// Failure returns the first error that the body has reported, or nil.
func (r *Inspector) Failure() *Failure { return r.events.failure }

// counts returns the best of the response's reports.
func (r *Inspector) counts() counts {
	const framingEvents = 4 // a stream's events without a token; with more, it has had several completions
	switch s := &r.usage; {
	case r.undecodable():
		return counts{}
	case s.standard.found():
		return s.standard
	case s.native.found() && r.events.count <= int(s.native.get(outputTokens))+framingEvents:
		return s.native
	}
	if c := firstCounts(headerNames, r.header.Get); c.found() {
		return c
	}
	return r.usage.tail.counts()
}

// Usage returns the latest usage in the bytes that were read. It returns false if there is none, or if a compressed body cannot
// be decoded.
func (r *Inspector) Usage() (Usage, bool) {
	c := r.counts()
	return c.usage(), c.found()
}

// EstimatedOutput returns the likely output tokens of a model's response that reports none.
func (r *Inspector) EstimatedOutput() int {
	switch e := &r.events; {
	case r.undecodable():
		return attachmentTokens
	case e.format == Document && !e.output:
		return (e.textBytes + bytesPerToken - 1) / bytesPerToken
	case e.output: // most servers send a token in each event
		return max(e.count, e.textBytes/bytesPerToken)
	}
	return 0
}

// CacheRead returns the input tokens that Anthropic or Bedrock has read from its cache. Usage omits them, because they do not count
// against a rate limit.
func (r *Reader) CacheRead() float64 { return r.usage.standard.get(cacheReadTokens) }

// Details returns how many of the input tokens of Usage were cached, and how many of its output tokens were for reasoning.
func (r *Inspector) Details() (cached, reasoning float64) {
	c := r.counts()
	return c.get(cachedTokens), max(c.get(reasoningTokens), c.usage().Output-c.get(outputTokens))
}

// CacheHits returns the input tokens that came from a cache, in any provider's form. stated is false if the response does not say.
func (r *Inspector) CacheHits() (tokens float64, stated bool) {
	c := r.counts()
	return c.get(cachedTokens) + c.get(cacheReadTokens), c.has(cachedTokens) || c.has(cacheReadTokens)
}
