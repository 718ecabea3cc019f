package mcpwire

import (
	"bytes"
	"errors"
	"io"
	"net/http"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
)

const (
	// firstSessionless is the first revision without sessions. Revisions are dates.
	firstSessionless = "2026-07-28"

	// stateName cannot occur inside a JSON string, where its quotes would be escaped.
	stateName = `"requestState"`
	// maxStateBytes is the size of the largest request state that WatchRequestState reports.
	maxStateBytes = 256 << 10
)

// IsSessionless reports whether a value of VersionHeader names a revision without sessions. Its clients cancel a
// request by hanging up.
func IsSessionless(version string) bool { return version >= firstSessionless }

// RequestState returns the state that a request echoes from its previous round, or "".
func RequestState(body []byte) string {
	var m struct {
		Params struct {
			RequestState string `json:"requestState"`
		} `json:"params"`
	}
	if !bytes.Contains(body, []byte(stateName)) || json.Unmarshal(body, &m) != nil {
		return ""
	}
	return m.Params.RequestState
}

// WatchRequestState wraps a body of JSON or of events. Read calls found with each request state before it returns the
// state's end.
func WatchRequestState(resp *http.Response, found func(state string)) {
	contentcoding.Tee(resp, &stateScanner{found: found})
}

type stateScanner struct {
	found   func(state string)
	pending []byte // the end of the earlier writes, which may begin a state
}

// Write implements io.Writer.
func (s *stateScanner) Write(p []byte) (int, error) {
	rest := append(s.pending, p...) //nolint:gocritic // the unfinished end is copied back below
	for {
		at := bytes.Index(rest, []byte(stateName))
		if at < 0 {
			rest = rest[max(len(rest)-len(stateName), 0):]
			break
		}
		rest = rest[at:]
		state, unfinished := stringAfterName(rest[len(stateName):])
		if unfinished && len(rest) <= maxStateBytes {
			break
		}
		if state != "" {
			s.found(state)
		}
		rest = rest[len(stateName):]
	}
	s.pending = append(s.pending[:0], rest...)
	return len(p), nil
}

// stringAfterName returns the value of a JSON member if that is a string. text follows the member's name.
func stringAfterName(text []byte) (value string, unfinished bool) {
	text = bytes.TrimLeft(text, ": \t\r\n")
	if len(text) == 0 || text[0] != '"' {
		return "", len(text) == 0
	}
	token, err := jsontext.NewDecoder(bytes.NewBuffer(text)).ReadToken()
	if err != nil {
		return "", errors.Is(err, io.ErrUnexpectedEOF)
	}
	return token.String(), false
}
