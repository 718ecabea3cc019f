package sink

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/network/sends"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/web/upload"
)

// Transfer says how the bodies of a route's call pass between its client and the target. It is not stored, so a call that has
// one must end with its client. The zero value is that of any other job.
type Transfer struct {
	// Web is job.Request.Web. The bodies may have any size, so the timeout limits each silence of the target, and not the whole attempt.
	Web bool
	// MayStand makes an event stream in the response a standing stream: the attempt ends with its headers, and the client gets the
	// open body, as it gets a WebSocket.
	MayStand bool
	// HangUpCancels marks a call whose protocol tells the backend to stop when the connection closes.
	HangUpCancels bool
	// InPlaceOfOwner marks a call that a cluster's member runs where it has arrived, because nothing limits it.
	InPlaceOfOwner bool
	// Upload, if not nil, is the request's body.
	Upload *upload.Body
	// Sends is nil unless the call is a web request.
	Sends *sends.Count
	// Interim is nil unless the call is a web request whose receiver takes interim responses and the spelling of headers. Private is nil
	// unless the request comes straight from its client.
	Interim *httpcopy.Interim
	Private *egress.PrivateConn
}

// Stands reports whether a response is a standing stream.
func (t Transfer) Stands(status int, h http.Header) bool {
	return t.MayStand && status == http.StatusOK && llm.FormatOf(h) == llm.SSE
}

// Interim returns Transfer.Interim. a may be nil.
func (a *Attempt) Interim() *httpcopy.Interim {
	if a == nil {
		return nil
	}
	return a.Transfer.Interim
}
