package websocket

import (
	"maps"
	"net/http"
	"strconv"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// reasonRejected is the reason of an error that stands for the node's own response to a site's handshake.
const reasonRejected protocol.Reason = "handshake_rejected"

// rejection is the response to a handshake that is not upgraded.
type rejection struct {
	status int
	header http.Header
	body   rejectionBody
}

type rejectionBody struct {
	Error       string `json:"error"`
	LimitReason string `json:"limit_reason,omitempty"`
	Limit       int64  `json:"limit,omitempty"`
	Current     int64  `json:"current,omitempty"`

	Reason protocol.Reason  `json:"reason,omitempty"`
	Code   int              `json:"code,omitempty"`
	Epoch  string           `json:"epoch,omitempty"`
	Oldest *protocol.Cursor `json:"oldest,omitempty"`
	Newest *protocol.Cursor `json:"newest,omitempty"`
}

func reject(status int, detail string) *rejection {
	return &rejection{status: status, header: http.Header{}, body: rejectionBody{Error: detail}}
}

func (r *rejection) with(name, value string) *rejection {
	r.header.Set(name, value)
	return r
}

// copyHeaders adds the headers of another response that concern the client.
func (r *rejection) copyHeaders(from http.Header) {
	for _, name := range []string{"Retry-After", "Location", "Www-Authenticate"} {
		if values := from[name]; values != nil {
			r.header[name] = values
		}
	}
}

func invalid(err error) *rejection { return reject(http.StatusBadRequest, err.Error()) }

func unavailable(detail string) *rejection {
	return reject(http.StatusServiceUnavailable, detail).with("Retry-After", "1")
}

func drainingRejection() *rejection {
	return unavailable("the node is draining").with("Connection", "close").
		with("X-Aqueduct-Node-State", "draining").with("X-Aquifer-Node-State", "draining")
}

func overloaded(o *OverloadError) *rejection {
	r := reject(http.StatusTooManyRequests, o.Detail)
	r.body.LimitReason, r.body.Limit, r.body.Current = o.Reason, o.Limit, o.Current
	return r.with("Retry-After", strconv.Itoa(max(1, int((o.RetryAfter+time.Second-1)/time.Second))))
}

func atCeiling(reason, detail string, limit int) *rejection {
	return overloaded(&OverloadError{Reason: reason, Detail: detail, Limit: int64(limit), Current: int64(limit)})
}

func (s *Server) tooManyWaiting() *rejection {
	return atCeiling("websocket_waiting", "too many sockets wait for a backend connection", s.cfg.MaxWaiting)
}

// replayGap describes what a transcript still has to a client that it cannot serve without a loss.
func replayGap(b transcript.Bounds) protocol.Envelope {
	e := protocol.Envelope{
		Type: protocol.TypeError, Reason: protocol.ReasonReplayGap, Epoch: strconv.FormatUint(b.Epoch, 10),
		Detail: "the transcript does not continue from this cursor; reconnect with after=0-0 and no epoch to replay what it has",
	}
	if b.Newest > 0 {
		e.Oldest, e.Newest = b.StreamID(b.At(b.Oldest)), b.StreamID(b.At(b.Newest))
	}
	return e
}

func conflict(gap protocol.Envelope) *rejection {
	r := reject(http.StatusConflict, gap.Detail)
	r.body.Reason, r.body.Epoch, r.body.Oldest, r.body.Newest = gap.Reason, gap.Epoch, &gap.Oldest, &gap.Newest
	return r
}

// message returns the rejection as an error on a socket.
func (r *rejection) message() protocol.Envelope {
	b := r.body
	e := protocol.Envelope{Type: protocol.TypeError, Reason: b.Reason, Detail: b.Error, Code: b.Code, Epoch: b.Epoch}
	if b.Reason == "" {
		e.Reason, e.Code = reasonRejected, r.status
	}
	if b.Oldest != nil && b.Newest != nil {
		e.Oldest, e.Newest = *b.Oldest, *b.Newest
	}
	seconds, _ := strconv.ParseInt(r.header.Get("Retry-After"), 10, 32) // a date counts as none
	e.RetryAfterMS = 1000 * seconds
	return e
}

// closeFrameFor returns the close code and the reason that follow an error in place of a handshake's response.
func closeFrameFor(e protocol.Envelope) (websocket.StatusCode, string) {
	switch {
	case e.Reason == protocol.ReasonReplayGap:
		return protocol.CloseReplayGap, string(e.Reason)
	case e.Reason == protocol.ReasonBackendClosed && protocol.EndsSession(e.Code):
		return websocket.StatusCode(e.Code), e.Detail
	case e.Reason == protocol.ReasonBackendClosed:
		return protocol.CloseRefusedBase + http.StatusForbidden, string(e.Reason)
	case e.Code >= http.StatusInternalServerError, e.Code == http.StatusTooManyRequests, e.Code == http.StatusRequestTimeout:
		return protocol.CloseTryAgainLater, string((&protocol.Envelope{Reason: e.Reason}).AppendJSON(nil))
	}
	return websocket.StatusCode(protocol.CloseRefusedBase + e.Code), string(e.Reason)
}

func (r *rejection) write(w http.ResponseWriter) {
	maps.Copy(w.Header(), r.header)
	httpjson.Write(w, r.status, r.body)
}
