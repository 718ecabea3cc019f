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
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

const (
	// smallBody is the size up to which a body needs no reservation of memory.
	smallBody = 16 << 10
	// bodyTimeout bounds how long a slow client holds its reservation.
	bodyTimeout = time.Minute
)

// appended is the response to POST /websocket/messages.
type appended struct {
	StreamID  protocol.Cursor `json:"stream_id"`
	Duplicate bool            `json:"duplicate,omitzero"`
}

// serveAppend serves POST /websocket/messages.
func (rd *Reader) serveAppend(w http.ResponseWriter, r *http.Request) {
	var a sitesession.Address
	isList := r.URL.RawQuery == ""
	if !isList {
		params, err := paramsOf(r, "session_id", "user_id", "route", "host")
		if err == nil {
			a, err = rd.addressOf(r, params)
		}
		if err != nil {
			rejectRequest(w, err)
			return
		}
	}
	memory := bodymem.Account{Budget: rd.Memory}
	defer memory.Close()
	body, err := rd.readBody(w, r, &memory)
	_, overloaded := errors.AsType[*websocket.OverloadError](err)
	switch {
	case overloaded:
		writeTemporary(w, err)
	case err != nil:
		rejectRequest(w, err)
	case isList:
		rd.appendList(w, r, body)
	default:
		rd.appendOne(w, r, a, body)
	}
}

func (rd *Reader) appendOne(w http.ResponseWriter, r *http.Request, a sitesession.Address, body []byte) {
	var c websocket.Change
	message, err := protocol.ParseInbound(body)
	if err == nil {
		c, err = changeOf(message)
	}
	if err != nil {
		rejectRequest(w, err)
		return
	}
	outcomeOf(rd.Server.ApplyAt(r.Context(), a, c)).write(w)
}

// readBody charges a body and the payloads that are copied from it to memory.
func (rd *Reader) readBody(w http.ResponseWriter, r *http.Request, memory *bodymem.Account) (body []byte, err error) {
	if r.ContentLength > rd.MaxMessageBytes {
		return nil, rd.tooLarge(r.ContentLength)
	}
	if 0 <= r.ContentLength && r.ContentLength <= smallBody {
		body = make([]byte, r.ContentLength)
		_, err = io.ReadFull(r.Body, body)
		return body, err
	}
	// A transport without deadlines, such as an in-process one, has no slow clients.
	connection := http.NewResponseController(w)
	_ = connection.SetReadDeadline(time.Now().Add(bodyTimeout))
	body, err = memory.ReadAll(http.MaxBytesReader(w, r.Body, rd.MaxMessageBytes))
	if err == nil {
		_ = connection.SetReadDeadline(time.Time{})
		err = memory.Add(int64(len(body)))
	}
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return nil, rd.tooLarge(rd.MaxMessageBytes + 1)
	}
	if f, ok := errors.AsType[*fault.Error](err); ok && f.Limit != nil {
		return nil, &websocket.OverloadError{
			Reason: f.Limit.Reason, Detail: f.Detail, Limit: f.Limit.Limit, Current: f.Limit.Current, RetryAfter: f.RetryAfter,
		}
	}
	return body, err
}

func (rd *Reader) tooLarge(size int64) error {
	return &statusError{http.StatusRequestEntityTooLarge, fmt.Sprintf(
		"the body must have at most %d bytes (AQUIFER_WS_MAX_MESSAGE_BYTES), got %d", rd.MaxMessageBytes, size)}
}

// changeOf checks a message, and returns the change that appends it.
func changeOf(m protocol.Envelope) (c websocket.Change, _ error) {
	const maxID = protocol.MaxIDBytes - len(protocol.PrefixAppend)
	switch {
	case m.MessageID == "":
		return c, errors.New("message_id is required")
	case len(m.MessageID) > maxID:
		return c, fmt.Errorf("message_id must have at most %d bytes, got %d", maxID, len(m.MessageID))
	case len(m.Payload) == 0:
		return c, errors.New("payload is required")
	}
	_, _, err := protocol.RawMessage(m.Payload) // a page could not unwrap it
	return websocket.Change{MessageID: protocol.PrefixAppend + m.MessageID, Payload: m.Payload}, err
}

// outcome is the response to one message.
type outcome struct {
	HTTPStatus        int `json:"http_status"`
	RetryAfterSeconds int `json:"retry_after_seconds,omitzero"`
	Response          any `json:"response"`
}

// errorBody is the Response of an outcome without a limit.
type errorBody struct {
	Error string `json:"error"`
}

func (o outcome) write(w http.ResponseWriter) {
	if o.RetryAfterSeconds > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(o.RetryAfterSeconds))
	}
	httpjson.Write(w, o.HTTPStatus, o.Response)
}

// outcomeOf returns the response for the results of websocket.Server.ApplyAt.
func outcomeOf(done websocket.Applied, err error) outcome {
	switch {
	case errors.Is(err, websocket.ErrHostRequired):
		return rejection(err)
	case err != nil:
		return temporary(err)
	case done.Duplicate:
		return outcome{HTTPStatus: http.StatusOK, Response: appended{done.StreamID, true}}
	}
	return outcome{HTTPStatus: http.StatusCreated, Response: appended{StreamID: done.StreamID}}
}

// temporary returns the response for an error after which the client should send the request again.
func temporary(err error) outcome {
	o, overloaded := errors.AsType[*websocket.OverloadError](err)
	if !overloaded {
		return outcome{http.StatusServiceUnavailable, 1, errorBody{err.Error()}}
	}
	return outcome{http.StatusTooManyRequests, max(1, int(o.RetryAfter.Round(time.Second).Seconds())), struct {
		Error       string `json:"error"`
		LimitReason string `json:"limit_reason"`
		Limit       int64  `json:"limit"`
		Current     int64  `json:"current"`
	}{o.Detail, o.Reason, o.Limit, o.Current}}
}

func writeTemporary(w http.ResponseWriter, err error) { temporary(err).write(w) }
