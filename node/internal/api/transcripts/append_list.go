package transcripts

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/internal/stack"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

const (
	// maxListed is the largest number of messages in a list.
	maxListed = 1000
	// listParallelism is the number of sessions that one list writes to at a time.
	listParallelism = 128
	// listTime is how long a list starts new messages, so that slow sessions cannot outlast a client's timeout.
	listTime = 15 * time.Second
)

var (
	errHeld = errors.New("not appended, because an earlier message of this session must be sent again")
	errLate = fmt.Errorf("not appended, because the list has taken more than %v", listTime)
)

// listed is a valid message of a list.
type listed struct {
	to     sitesession.Address
	change websocket.Change
	result *outcome
}

// appendList serves an append without a query. The sessions are written in parallel, and each one in order.
func (rd *Reader) appendList(w http.ResponseWriter, r *http.Request, body []byte) {
	messages, err := splitList(body)
	if err != nil {
		rejectRequest(w, err)
		return
	}
	results := make([]outcome, len(messages))
	bySession := make(map[string][]listed)
	for i, text := range messages {
		m := listed{result: &results[i]}
		if m.to, m.change, err = rd.parseListed(r, text); err != nil {
			results[i] = rejection(err)
			continue
		}
		anyHost := m.to
		anyHost.Host = "" // a message without a host may be for the session of one that has it
		session := anyHost.ID()
		bySession[session] = append(bySession[session], m)
	}

	sessions := make(chan []listed, len(bySession))
	for _, messages := range bySession {
		sessions <- messages
	}
	close(sessions)
	deadline := time.Now().Add(listTime)
	var writers sync.WaitGroup
	for range min(len(bySession), listParallelism) {
		writers.Go(func() {
			stack.Grow()
			for messages := range sessions {
				rd.appendInOrder(r.Context(), messages, deadline)
			}
		})
	}
	writers.Wait()
	httpjson.Write(w, http.StatusOK, map[string][]outcome{"results": results})
}

// appendInOrder appends one session's messages, until one fails for a reason that makes the client send it again.
func (rd *Reader) appendInOrder(ctx context.Context, messages []listed, deadline time.Time) {
	var held *outcome
	for _, m := range messages {
		if held == nil && time.Now().After(deadline) {
			held = new(temporary(errLate))
		}
		if held != nil {
			*m.result = *held
			continue
		}
		*m.result = outcomeOf(rd.Server.ApplyAt(ctx, m.to, m.change))
		if wait := m.result.RetryAfterSeconds; wait > 0 {
			held = new(temporary(errHeld))
			held.RetryAfterSeconds = wait
		}
	}
}

// parseOptions allow what protocol.ParseInbound allows in a payload. A misspelled field would name another session.
var parseOptions = json.JoinOptions(
	jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true), json.RejectUnknownMembers(true))

// messageList is the JSON of each message. It stops decoding at the first one too many.
type messageList []jsontext.Value

var errTooMany = fmt.Errorf("messages must have 1 to %d messages, got more", maxListed)

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (l *messageList) UnmarshalJSONFrom(dec *jsontext.Decoder) error {
	if start, err := dec.ReadToken(); err != nil || start.Kind() != '[' {
		return errors.Join(err, errors.New("not an array"))
	}
	for dec.PeekKind() != ']' {
		if len(*l) == maxListed {
			return errTooMany
		}
		text, err := dec.ReadValue()
		if err != nil {
			return err
		}
		*l = append(*l, text.Clone())
	}
	_, err := dec.ReadToken()
	return err
}

// splitList returns the messages of a body of the form {"messages": [...]}. It does not validate them.
func splitList(body []byte) (messageList, error) {
	var list struct {
		Messages messageList `json:"messages"`
	}
	switch err := json.Unmarshal(body, &list, parseOptions); {
	case errors.Is(err, errTooMany):
		return nil, errTooMany
	case err != nil:
		return nil, fmt.Errorf(`session_id is required, unless the body is a JSON object with only the array "messages", got %.64q`, body)
	case len(list.Messages) == 0:
		return nil, fmt.Errorf("messages must have 1 to %d messages, got none", maxListed)
	}
	return list.Messages, nil
}

// parseListed checks a message of a list like the query and the body of a single append.
func (rd *Reader) parseListed(r *http.Request, text []byte) (a sitesession.Address, c websocket.Change, err error) {
	if !utf8.Valid(text) {
		return a, c, errors.New("a message must be valid UTF-8")
	}
	var m struct {
		SessionID string         `json:"session_id"`
		UserID    presentString  `json:"user_id"`
		Route     string         `json:"route"`
		Host      string         `json:"host"`
		MessageID string         `json:"message_id"`
		Payload   jsontext.Value `json:"payload"`
	}
	if err := json.Unmarshal(text, &m, parseOptions); err != nil {
		return a, c, fieldError(err, text)
	}
	params := url.Values{"session_id": {m.SessionID}, "route": {m.Route}, "host": {m.Host}}
	if m.UserID != nil {
		params["user_id"] = m.UserID
	}
	if a, err = rd.addressOf(r, params); err != nil {
		return a, c, err
	}
	c, err = changeOf(protocol.Envelope{MessageID: m.MessageID, Payload: []byte(m.Payload)})
	return a, c, err
}

// presentString has one element if its field is present. null counts as "", so that it is not taken for no user.
type presentString []string

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (s *presentString) UnmarshalJSONFrom(dec *jsontext.Decoder) error {
	*s = make(presentString, 1)
	return json.UnmarshalDecode(dec, &(*s)[0])
}

func fieldError(err error, message []byte) error {
	bad, ok := errors.AsType[*json.SemanticError](err)
	switch {
	case !ok || bad.JSONPointer == "":
		return fmt.Errorf("a message must be a JSON object, got %.64q", message)
	case errors.Is(err, json.ErrUnknownName):
		const fields = "session_id, user_id, route, host, message_id and payload"
		return fmt.Errorf("a field must be one of %s, got %.64q", fields, bad.JSONPointer.LastToken())
	}
	return fmt.Errorf("%s must be a string, got a JSON %s", bad.JSONPointer.LastToken(), kindName(bad.JSONKind))
}

func kindName(k jsontext.Kind) string {
	switch k {
	case '{':
		return "object"
	case '[':
		return "array"
	}
	return k.String()
}
