package mcpwire

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
)

const (
	// firstSessionless is the first revision without sessions. Revisions are dates.
	firstSessionless = "2026-07-28"

	// These names cannot occur inside a JSON string, where their quotes would be escaped.
	stateName = `"requestState"`
	taskName  = `"taskId"`
	// maxHandleBytes is the size of the largest handle that WatchHandles reports.
	maxHandleBytes = 256 << 10
)

// IsSessionless reports whether a value of VersionHeader names a revision without sessions. Its clients cancel a
// request by hanging up.
func IsSessionless(version string) bool { return version >= firstSessionless }

// Handle returns the task that a request addresses, or the state that it echoes from its previous round, or "".
func Handle(body []byte) string {
	var m struct {
		Method string `json:"method"`
		Params struct {
			RequestState string `json:"requestState"`
			TaskID       string `json:"taskId"`
		} `json:"params"`
	}
	mayHaveOne := bytes.Contains(body, []byte(stateName)) || bytes.Contains(body, []byte(taskName))
	switch {
	case !mayHaveOne || json.Unmarshal(body, &m) != nil:
		return ""
	case strings.HasPrefix(m.Method, "tasks/"):
		return m.Params.TaskID
	}
	return m.Params.RequestState
}

// WatchHandles wraps a body of JSON or of events. Read calls found with each request state and with the first task
// before it returns their ends. A tool's own data may have many members named like a task.
func WatchHandles(resp *http.Response, found func(handle string)) {
	states := &memberScanner{name: stateName, found: found}
	task := &memberScanner{name: taskName, found: found, onlyFirst: true}
	contentcoding.Tee(resp, io.MultiWriter(states, task))
}

// memberScanner finds the strings of the JSON members with one name.
type memberScanner struct {
	name      string
	found     func(value string) // nil once the search is over
	onlyFirst bool
	pending   []byte // the end of the earlier writes, which may begin a member
}

// Write implements io.Writer.
func (s *memberScanner) Write(p []byte) (int, error) {
	rest := p
	if len(s.pending) > 0 {
		rest = append(s.pending, p...) // the unfinished end is copied back below
	}
	for s.found != nil {
		at := bytes.Index(rest, []byte(s.name))
		if at < 0 {
			s.pending = append(s.pending[:0], rest[max(len(rest)-len(s.name), 0):]...)
			return len(p), nil
		}
		rest = rest[at:]
		value, unfinished := stringAfterName(rest[len(s.name):])
		if unfinished && len(rest) <= maxHandleBytes {
			s.pending = append(s.pending[:0], rest...)
			return len(p), nil
		}
		if value != "" {
			if s.found(value); s.onlyFirst {
				s.found, s.pending = nil, nil
			}
		}
		rest = rest[len(s.name):]
	}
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
