package api

import (
	"encoding/json/v2"
	"maps"
	"math"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/resultbody"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// onlyStart is the query that asks for no more of a result than its job's state holds.
const onlyStart = "result=start"

func wantsOnlyStart(r *http.Request) bool {
	return r.URL.RawQuery != "" && r.URL.Query().Get("result") == "start"
}

// writeWithResult responds with the value that view builds around the result of a finished job.
func (h *handler) writeWithResult(w http.ResponseWriter, r *http.Request, s job.Snapshot, view func(*resultView) any) int {
	limit := int64(math.MaxInt64)
	if wantsOnlyStart(r) {
		limit = 0
	}
	s, body, err := h.ResultBodies.Open(r.Context(), s, limit)
	if err != nil {
		return h.fail(w, r, err)
	}
	defer body.Close()
	memory := bodymem.Account{Budget: h.Memory}
	defer memory.Close()
	v := view(h.resultOf(s.State, body, &memory))
	if body == nil {
		return writeJSON(w, http.StatusOK, v)
	}
	encoded, err := json.Marshal(v)
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeStreamed(w, r, encoded, body)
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
	return len(p), h.passOn(h.status)
}

// SetWriteDeadline lets the relay abort a response that is passed on.
func (h *heldResponse) SetWriteDeadline(t time.Time) error {
	if h.out == nil {
		return nil
	}
	return http.NewResponseController(h.client).SetWriteDeadline(t)
}

// passOn sends what is held.
func (h *heldResponse) passOn(status int) error {
	maps.Copy(h.client.Header(), h.header)
	h.client.WriteHeader(status)
	h.out = httpcopy.NewWriter(h.client, writeTimeout)
	return h.out.Send(h.Bytes())
}
