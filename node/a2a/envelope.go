package a2a

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	sdk "github.com/a2aproject/a2a-go/v2/a2a"
)

const codeVersionNotSupported = -32009

// serveCall passes a call to the SDK's transport, unless it asks for another version of the protocol. The SDK's own check would
// reject a call that names no version.
func serveCall(transport http.Handler, w http.ResponseWriter, r *http.Request, body []byte) {
	version := cmp.Or(r.Header.Get(sdk.SvcParamVersion), r.URL.Query().Get(sdk.SvcParamVersion), string(sdk.Version))
	if !strings.HasPrefix(version+".", string(sdk.Version)+".") { // a patch number does not count
		var call struct {
			ID json.RawMessage `json:"id"`
		}
		_ = json.Unmarshal(body, &call) // a malformed call has no ID
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]any{"jsonrpc": "2.0", "id": call.ID, "error": map[string]any{
			"code": codeVersionNotSupported, "message": fmt.Sprintf("%s must be %s, got %.64q", sdk.SvcParamVersion, sdk.Version, version),
		}}) // the client is gone if the write fails
		return
	}
	transport.ServeHTTP(w, r)
}
