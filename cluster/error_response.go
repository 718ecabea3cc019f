package cluster

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/network/sends"
	"github.com/aquifer-fleet/aquifer/internal/wire/sdkerror"
)

// errorBody is the JSON body of an error response that this package generates.
type errorBody struct {
	Error string `json:"error"`
	// OwnerID is the member that owns the tenant or may have accepted the request.
	OwnerID string `json:"owner_id,omitempty"`
	// TriedOwnerIDs are the members that could not accept the request.
	TriedOwnerIDs []string `json:"tried_owner_ids,omitempty"`
	LimitBytes    int64    `json:"limit_bytes,omitempty"`
}

// writeError writes an error response and returns its status.
func writeError(w http.ResponseWriter, status int, body any) int {
	httpjson.Write(w, status, body)
	return status
}

// writeRetryLater writes an error response with a Retry-After header and returns its status.
func writeRetryLater(w http.ResponseWriter, status int, body any) int {
	w.Header().Set("Retry-After", "1")
	return writeError(w, status, body)
}

// retryLater is writeRetryLater in the form that the request's client expects.
func (t *forwarding) retryLater(status int, body errorBody) int {
	if t.call.Transparent {
		detail := sdkerror.Detail{Message: body.Error, MaybeExecuted: status == http.StatusGatewayTimeout}
		unsafeWeb := sends.FromContext(t.r.Context()) != nil && !isSafeMethod(t.r.Method)
		if !detail.MaybeExecuted || !unsafeWeb { // nothing would recognize its repeat
			t.w.Header().Set("Retry-After", "1")
		}
		return sdkerror.Write(t.w, t.r, status, detail)
	}
	return writeRetryLater(t.w, status, body)
}
