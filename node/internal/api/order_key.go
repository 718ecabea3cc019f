package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func orderKeyHeader(h http.Header) string {
	return protocolHeader(h, aqueductPrefix+"Order-Key", aquiferPrefix+"Order-Key")
}

// checkOrderRoute rejects an order key at a route whose request may bypass the queue.
func checkOrderRoute(r *http.Request, q *job.Request) error {
	if q.Ordered() && r.URL.Path != "/jobs" {
		return fault.New(fault.Invalid,
			"order_key is not available at %s, whose request may bypass the queue or leave the region; use POST /jobs",
			r.URL.Path)
	}
	return nil
}
