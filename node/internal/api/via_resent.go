package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

// checkResent rejects a web request that a client's transport has sent again, unless its method is safe. The transport expects to
// join a job, but the backend would run the request twice. The error is a fault.
func checkResent(w http.ResponseWriter, r *http.Request) error {
	safe := r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions
	if safe || r.Header[routing.ResentHeader] == nil {
		return nil
	}
	w.Header().Set(routing.ResentHeader, "rejected")
	return fault.New(fault.Conflict, "a web request cannot be resumed, and its backend may have run it already")
}
