package api

import (
	"maps"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/resultbody"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
)

// wantsOnlyStart reports whether a request has the query fleetjobs.OnlyStart.
func wantsOnlyStart(r *http.Request) bool {
	return r.URL.RawQuery != "" && r.URL.Query().Get("result") == "start"
}

// writeDocument responds with doc and closes it, or responds with err.
func (h *handler) writeDocument(w http.ResponseWriter, r *http.Request, doc *fleetjobs.Document, err error) int {
	if err != nil {
		return h.fail(w, r, err)
	}
	defer doc.Close()
	if doc.Body != nil {
		return writeStreamed(w, r, doc.JSON, doc.Body)
	}
	return writeEncoded(w, http.StatusOK, doc.JSON)
}

// writeStreamed responds with JSON that has the placeholder of body.
func writeStreamed(w http.ResponseWriter, r *http.Request, encoded []byte, body *resultbody.Body) int {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	out := newWriter(w, r)
	if body.Write(encoded, out.Write) != nil || out.Send([]byte("\n")) != nil {
		out.Abort()
	}
	return http.StatusOK
}

// heldBytes is how much of a member's response heldResponse holds back.
const heldBytes = 128 << 10

// heldResponse holds back a member's response, so that another can replace it. It passes on a 200 that is too long for that.
type heldResponse struct {
	bufferedResponse
	client http.ResponseWriter
	status int
	out    *httpcopy.Writer // set once the response is passed on
}

func (h *heldResponse) WriteHeader(status int) { h.status = status }

func (h *heldResponse) Write(p []byte) (int, error) {
	if h.out != nil {
		return len(p), h.out.Send(p)
	}
	h.Buffer.Write(p)
	if h.Len() <= heldBytes || h.status != http.StatusOK {
		return len(p), nil
	}
	maps.Copy(h.client.Header(), h.header)
	h.client.WriteHeader(h.status)
	h.out = httpcopy.NewWriter(h.client, writeTimeout)
	return len(p), h.out.Send(h.Bytes())
}

// SetWriteDeadline lets the relay abort a response that is passed on.
func (h *heldResponse) SetWriteDeadline(t time.Time) error {
	if h.out == nil {
		return nil
	}
	return http.NewResponseController(h.client).SetWriteDeadline(t)
}
