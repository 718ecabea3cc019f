package llm

import "bytes"

// maxEvent is how many bytes of an event are kept as they are. Of a longer event, the outline is kept.
const maxEvent = 16 << 10

// events divides a body that arrives in pieces into events, and notes the first output, the first error and the last event.
type events struct {
	format Format
	opaque bool     // the body is not searched for errors
	usage  *scanner // gets the content that an AWS event stream hides in base64

	partial   *bytes.Buffer // the start of an incomplete event; nil until there has been one
	shortened bool          // partial holds the outline of the event
	outline   outline
	inArray   bool      // the document has begun with a bracket
	named     eventName // the "event" field of the current server-sent event

	begun   bool // there has been more than opening events
	output  bool // the model has generated something
	failure *Failure

	textBytes int // the size of the text in a document

	count   int      // of the events
	closers []string // the strings that mark the last event; nil if the stream's dialect is unknown
	closed  bool     // the last event has arrived

	// The following fields are set at the end of the body.

	flaw      flaw
	onlyError bool   // the document starts with its error, so it is no stored object
	excerpt   string // the start of a document with a flaw
}

// eventName is what the name of a server-sent event says about it.
type eventName uint8

const (
	otherName eventName = iota
	pingName
	errorName
)

// add reads the next piece of the body.
func (e *events) add(p []byte) {
	switch {
	case e.opaque:
		e.begun = e.begun || len(p) > 0
	case e.format == AWSEventStream:
		e.addFrames(p)
	case e.format == Document:
		e.addDocument(p)
	default:
		e.addLines(p)
	}
}

// event reads the data of an event.
func (e *events) event(data []byte) {
	e.count++
	e.classify(data)
	e.closed = e.closed || mentionsAny(data, e.closers) || string(bytes.TrimSpace(data)) == "[DONE]"
}

// classify notes an error or an output. After the first output, it parses only what may be an error.
func (e *events) classify(data []byte) {
	named, onlyErrors := e.named == errorName, e.output || e.format == Document
	if e.failure != nil || e.named == pingName {
		return
	}
	if onlyErrors && !named && !mentions(data, errorString) {
		return
	}
	v := parseEvent(data)
	if !onlyErrors && e.closers == nil {
		e.closers = v.closers()
	}
	if body := v.errorBody(data, named); body != nil {
		e.fail(Failure{Body: body, AfterOutput: v.hasOutput()})
	} else if !v.opens() {
		e.begun, e.output = true, true
	}
}

func (e *events) fail(f Failure) {
	f.AfterOutput = f.AfterOutput || e.output
	e.begun = true
	if e.failure == nil {
		e.failure = &f
	}
}

// stop gives up on a body that cannot be parsed.
func (e *events) stop() {
	e.begun, e.opaque = true, true
	e.forget()
}

// end reads the event that the end of the body completes, and notes the body's flaw.
func (e *events) end() {
	defer e.release()
	if e.opaque {
		return
	}
	rest := e.kept()
	cutOff := len(rest) > 0 && e.format == AWSEventStream
	if len(rest) > 0 && (e.format == SSE || e.format == JSONLines) {
		e.line(rest)
		cutOff = bytes.Contains(rest, []byte(`{"`)) && !bytes.HasSuffix(bytes.TrimSpace(rest), []byte("}"))
	}
	switch {
	case e.format == Document:
		e.flaw = e.endDocument()
	case cutOff, e.closers != nil && !e.closed:
		e.flaw = brokenOff
	case e.count == 0:
		e.flaw = empty
	}
}
