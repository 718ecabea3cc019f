package a2a

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	sdk "github.com/a2aproject/a2a-go/v2/a2a"
)

const codeVersionNotSupported = -32009

// serveCall passes a call to the SDK's transport, and adds what the specification requires and the transport leaves out.
func serveCall(transport http.Handler, w http.ResponseWriter, r *http.Request, body []byte) {
	var call struct {
		ID     json.RawMessage `json:"id"`
		Method string          `json:"method"`
	}
	_ = json.Unmarshal(body, &call) // the transport reports a malformed call
	version := cmp.Or(r.Header.Get(sdk.SvcParamVersion), r.URL.Query().Get(sdk.SvcParamVersion), string(sdk.Version))
	if !strings.HasPrefix(version+".", string(sdk.Version)+".") { // a patch number does not count
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]any{"jsonrpc": "2.0", "id": call.ID, "error": map[string]any{
			"code": codeVersionNotSupported, "message": fmt.Sprintf("%s must be %s, got %.64q", sdk.SvcParamVersion, sdk.Version, version),
		}}) // the client is gone if the write fails
		return
	}
	if call.Method == "DeleteTaskPushNotificationConfig" {
		w = emptyResultWriter{w}
	}
	transport.ServeHTTP(w, r)
}

// emptyResultWriter adds an empty result to a response that has no error. JSON-RPC requires one of the two, and the transport
// omits the result of a method that returns nothing. The transport writes a response at once.
type emptyResultWriter struct{ http.ResponseWriter }

// Write implements http.ResponseWriter.
func (w emptyResultWriter) Write(response []byte) (int, error) {
	var members map[string]json.RawMessage
	if json.Unmarshal(response, &members) != nil || members["error"] != nil || members["result"] != nil {
		return w.ResponseWriter.Write(response)
	}
	_, err := w.ResponseWriter.Write(bytes.Replace(response, []byte("{"), []byte(`{"result":{},`), 1))
	return len(response), err
}
