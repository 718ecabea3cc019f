package llm

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"strings"
)

// A frame of an AWS event stream has a prelude, headers, a payload and a checksum. The prelude holds the size of the frame, the
// size of the headers and a checksum. The client verifies the checksums.
const (
	preludeSize  = 12
	checksumSize = 4
	maxFrame     = 1 << 20 // far above an event with text
	stringHeader = 7       // the type of a header's value
)

// addFrames reads the next piece of an AWS event stream.
func (e *events) addFrames(p []byte) {
	for len(p) > 0 && !e.opaque {
		size := frameSize(e.kept())
		missing := min(size-len(e.kept()), len(p))
		e.keep(p[:missing], size)
		p = p[missing:]
		frame := e.kept()
		size = frameSize(frame)
		switch {
		case len(frame) < preludeSize: // the size is not known yet
		case size < preludeSize+checksumSize || size > maxFrame:
			e.stop()
		case len(frame) == size:
			e.frame(frame)
			e.forget()
		}
	}
}

// frameSize returns the size of the frame that starts with b, or that of the prelude while b lacks a part of it.
func frameSize(b []byte) int {
	if len(b) < preludeSize {
		return preludeSize
	}
	return int(min(binary.BigEndian.Uint32(b), maxFrame+1))
}

// frame reads a whole frame.
func (e *events) frame(frame []byte) {
	rest := frame[preludeSize : len(frame)-checksumSize]
	size := int(min(binary.BigEndian.Uint32(frame[4:]), maxFrame))
	if size > len(rest) {
		e.stop()
		return
	}
	headers, payload := rest[:size], rest[size:]
	if name := errorNameOf(headers); len(name) > 0 { // an error response capitalizes the name
		e.fail(Failure{Body: bytes.Clone(payload), Exception: strings.ToUpper(string(name[:1])) + string(name[1:])})
		return
	}
	switch string(frameHeader(headers, ":event-type")) {
	case "messageStart":
		e.closers = converseClosers
	case "chunk":
		e.chunk(payload)
	case "messageStop":
		e.closed = true
		fallthrough
	default:
		e.count++
		e.usage.scan(payload)
		e.begun, e.output = true, true
	}
}

// errorNameOf returns the name of the error that a frame reports, or nil. An error that the API does not declare has only a code.
func errorNameOf(headers []byte) []byte {
	if name := frameHeader(headers, ":exception-type"); name != nil {
		return name
	}
	return frameHeader(headers, ":error-code")
}

// chunk reads an event of InvokeModelWithResponseStream, which has the model's own event in base64.
func (e *events) chunk(payload []byte) {
	_, value, _ := bytes.Cut(payload, []byte(`"bytes"`))
	value, _, _ = bytes.Cut(bytes.TrimLeft(value, `: "`), []byte(`"`))
	data, _ := base64.StdEncoding.AppendDecode(nil, value) // a broken event counts as output
	e.usage.scan(data)
	e.event(data)
	e.closed = e.closed || bytes.Contains(data, []byte(`"amazon-bedrock-invocationMetrics"`)) // the last event of every model
}

// frameHeader returns the value of a frame's header, or nil. Bedrock sends only headers that are strings.
func frameHeader(headers []byte, name string) []byte {
	for len(headers) > 0 {
		nameEnd := 1 + int(headers[0])
		start := nameEnd + 3 // after the type and the size of the value
		if len(headers) < start || headers[nameEnd] != stringHeader {
			return nil
		}
		end := min(start+int(binary.BigEndian.Uint16(headers[nameEnd+1:])), len(headers))
		if string(headers[1:nameEnd]) == name {
			return headers[start:end]
		}
		headers = headers[end:]
	}
	return nil
}
