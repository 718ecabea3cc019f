package cluster

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
)

// PassEarlyHints returns a context whose requests pass their interim responses from 103 up on to w. The caller must call stop before it
// uses w again, because a transport may report one after a canceled round trip has returned.
func PassEarlyHints(ctx context.Context, w http.ResponseWriter) (_ context.Context, stop func()) {
	interim := httpcopy.NewInterim(w, isRoutingHeader)
	return interim.Trace(ctx), interim.Stop
}
