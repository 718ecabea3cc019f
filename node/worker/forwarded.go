package worker

import (
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/forwarded"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// addressBackend adapts a call that has arrived outside /via/, once its backend is known.
//
// An https backend keeps its own Host, which must match its certificate, and may be a third party that should not learn the client's
// address. A backend with an API key keeps its Host too, because the client's could direct that key to another virtual host.
func addressBackend(c *dispatch.Call, q *job.Request) {
	if c.Method == http.MethodGet && !c.HasAPIKey {
		c.URL = forwarded.WellKnownURL(c.URL, q.Route)
	}
	client, headers, atPort := forwarded.Cut(c.Headers)
	c.Headers = headers
	if !atPort || !strings.HasPrefix(c.URL, "http://") {
		return
	}
	c.Extra = slices.Concat(c.Extra, client.Headers(headers))
	if !c.HasAPIKey {
		c.Host = client.Host
	}
}
