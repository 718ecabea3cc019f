package llm

import (
	"bytes"
	"net/http"
	"slices"
	"strings"
)

// streamPrefixes start server-sent events, which some servers send under another content type.
var streamPrefixes = []string{"data:", "event:", ": "}

// addDocument skips the white space with which OpenRouter keeps a connection alive, and the bracket around Gemini's events.
// A document that starts with an error has not begun before its end.
func (e *events) addDocument(p []byte) {
	if start := e.kept(); len(start) < len("event:") && !e.shortened {
		if len(start) > 0 {
			p = slices.Concat(start, p)
			e.forget()
		}
		text := bytes.TrimLeft(p, " \t\r\n[\ufeff")
		e.inArray = e.inArray || bytes.Contains(p[:len(p)-len(text)], []byte("["))
		p = text
		if slices.ContainsFunc(streamPrefixes, func(prefix string) bool { return bytes.HasPrefix(p, []byte(prefix)) }) {
			e.format = SSE
			e.addLines(p)
			return
		}
	}
	e.keepEvent(p)
	if e.shortened {
		e.textBytes = e.outline.textBytes
	} else if e.isText() {
		e.textBytes += len(p)
	}
	e.begun = e.begun || !mayStartWithError(e.kept())
}

// isText reports whether the document is plain text or an array of strings.
func (e *events) isText() bool {
	start := e.kept()
	if e.inArray {
		return bytes.HasPrefix(start, []byte(`"`))
	}
	return !bytes.HasPrefix(start, []byte("{")) && strings.HasPrefix(http.DetectContentType(start), "text/")
}

func mayStartWithError(document []byte) bool {
	return mayStartWith(bytes.TrimLeft(document, "{ \t\r\n"), errorString)
}

// endDocument looks for an error in a whole document, and returns its flaw.
func (e *events) endDocument() flaw {
	text := e.kept()
	closedArray := e.inArray && bytes.HasSuffix(bytes.TrimSpace(e.usage.tail[:]), []byte("]"))
	switch {
	case len(text) == 0:
		return empty
	case text[0] != '{' && closedArray:
		return noFlaw
	case text[0] != '{':
		e.excerpt = excerptOf(text)
		if strings.HasPrefix(http.DetectContentType(text), "text/html") {
			return html
		}
		return notJSON
	}
	e.onlyError = mayStartWithError(text)
	if !e.shortened {
		e.event(text) // a rejection reaches the client with every byte
		e.shorten()
	}
	text, e.textBytes = e.kept(), e.outline.textBytes
	e.event(text)
	switch {
	case !e.outline.whole(), e.inArray && !closedArray:
		return brokenOff
	case !e.inArray && !hasResult(text):
		e.excerpt = excerptOf(text)
		return noResult
	}
	return noFlaw
}
