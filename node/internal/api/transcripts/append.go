package transcripts

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// appended is the response to POST /websocket/messages.
type appended struct {
	StreamID  protocol.Cursor `json:"stream_id"`
	Duplicate bool            `json:"duplicate,omitzero"`
}

// serveAppend serves POST /websocket/messages.
func (rd *Reader) serveAppend(w http.ResponseWriter, r *http.Request) {
	var a sitesession.Address
	params, err := paramsOf(r, "session_id", "user_id", "route", "host")
	if err == nil {
		a, err = rd.addressOf(r, params)
	}
	var message protocol.Envelope
	if err == nil {
		message, err = rd.readMessage(w, r)
	}
	if err != nil {
		rejectRequest(w, err)
		return
	}
	c := websocket.Change{MessageID: protocol.PrefixAppend + message.MessageID, Payload: message.Payload}
	done, err := rd.Server.ApplyAt(r.Context(), a, c)
	switch {
	case err != nil:
		writeTemporary(w, err)
	case done.Duplicate:
		httpjson.Write(w, http.StatusOK, appended{done.StreamID, true})
	default:
		httpjson.Write(w, http.StatusCreated, appended{StreamID: done.StreamID})
	}
}

func (rd *Reader) readMessage(w http.ResponseWriter, r *http.Request) (m protocol.Envelope, _ error) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, rd.MaxMessageBytes))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return m, &statusError{http.StatusRequestEntityTooLarge, fmt.Sprintf(
			"the body must have at most %d bytes (AQUIFER_WS_MAX_MESSAGE_BYTES), got %d",
			rd.MaxMessageBytes, max(r.ContentLength, rd.MaxMessageBytes+1))}
	}
	if err == nil {
		m, err = protocol.ParseInbound(body)
	}
	const maxID = protocol.MaxIDBytes - len(protocol.PrefixAppend)
	switch {
	case err != nil:
		return m, err
	case m.MessageID == "":
		return m, errors.New("message_id is required")
	case len(m.MessageID) > maxID:
		return m, fmt.Errorf("message_id must have at most %d bytes, got %d", maxID, len(m.MessageID))
	case len(m.Payload) == 0:
		return m, errors.New("payload is required")
	}
	_, _, err = protocol.RawMessage(m.Payload) // a page could not unwrap it
	return m, err
}

// writeTemporary responds with an error of websocket.Server.ApplyAt. All but one are temporary.
func writeTemporary(w http.ResponseWriter, err error) {
	if errors.Is(err, websocket.ErrHostRequired) {
		rejectRequest(w, err)
		return
	}
	o, overloaded := errors.AsType[*websocket.OverloadError](err)
	if !overloaded {
		w.Header().Set("Retry-After", "1")
		httpjson.Error(w, http.StatusServiceUnavailable, err.Error())
		return
	}
	w.Header().Set("Retry-After", strconv.Itoa(max(1, int(o.RetryAfter.Round(time.Second).Seconds()))))
	httpjson.Write(w, http.StatusTooManyRequests, struct {
		Error       string `json:"error"`
		LimitReason string `json:"limit_reason"`
		Limit       int64  `json:"limit"`
		Current     int64  `json:"current"`
	}{o.Detail, o.Reason, o.Limit, o.Current})
}
