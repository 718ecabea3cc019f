package llmsim

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/coder/websocket"
)

// ServeResponsesSocket serves the WebSocket mode of [OpenAIResponses]. Each message of the client is a streamed call, and each event
// of the response is a message. The events leave together, when the call has ended.
func (s *Server) ServeResponsesSocket(w http.ResponseWriter, r *http.Request) {
	conn, err := websocket.Accept(w, r, nil)
	if err != nil {
		return // Accept has responded
	}
	defer conn.CloseNow() //nolint:errcheck // the client has left
	conn.SetReadLimit(-1)
	for {
		_, request, err := conn.Read(r.Context())
		if err != nil {
			return
		}
		for _, message := range s.socketMessages(r, request) {
			if err := conn.Write(r.Context(), websocket.MessageText, []byte(message)); err != nil {
				return
			}
		}
	}
}

// socketMessages runs the call of one response.create message, and returns the messages of its response.
func (s *Server) socketMessages(handshake *http.Request, request []byte) []string {
	var fields map[string]any
	if err := json.Unmarshal(request, &fields); err != nil || fields["type"] != "response.create" {
		return []string{socketError(http.StatusBadRequest, "the message is not response.create")}
	}
	if fields["generate"] == false { // a warm-up, which is free
		return eventData(strings.Join(OpenAIResponses{}.Events(&Call{ID: "0"}), ""))
	}
	fields["stream"] = true
	body, _ := json.Marshal(fields) // decoded JSON always encodes
	w, r := &recorder{header: http.Header{}}, handshake.Clone(handshake.Context())
	r.Body = io.NopCloser(bytes.NewReader(body))
	s.ServeHTTP(w, r)
	if w.status != http.StatusOK {
		return []string{socketError(w.status, w.String())}
	}
	return eventData(w.String())
}

// socketError returns the error event for an HTTP response.
func socketError(status int, body string) string {
	var response struct{ Error json.RawMessage }
	if err := json.Unmarshal([]byte(body), &response); err != nil {
		response.Error = json.RawMessage(`{"message":` + quote(body) + `}`)
	}
	return fmt.Sprintf(`{"type":"error","status":%d,"error":%s}`, status, response.Error)
}

// eventData returns the data of each event of a stream.
func eventData(stream string) (events []string) {
	for line := range strings.Lines(stream) {
		if data, ok := strings.CutPrefix(line, "data: "); ok {
			events = append(events, strings.TrimSpace(data))
		}
	}
	return events
}

// A recorder keeps a response in memory. It replaces httptest's, which the aquifer command must not import.
type recorder struct {
	bytes.Buffer
	header http.Header
	status int
}

func (r *recorder) Header() http.Header { return r.header }

func (r *recorder) WriteHeader(status int) { r.status = status }
