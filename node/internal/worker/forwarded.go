package worker

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// addressBackend adapts a call that has arrived outside /via/, once its backend is known.
//
// An https backend keeps its own Host, which must match its certificate, and at a public address it may be a third party that should not
// learn the client's. A backend with an API key keeps its Host too, because the client's could direct that key to another virtual host.
func (w *Worker) addressBackend(ctx context.Context, c *dispatch.Call, q *job.Request) {
	if c.Method == http.MethodGet && !c.HasAPIKey {
		c.URL = forwarded.WellKnownURL(c.URL, q.Route)
	}
	client, headers, atPort := forwarded.Cut(c.Headers)
	c.Headers = headers
	secure := !strings.HasPrefix(c.URL, "http://")
	if !atPort || secure && !w.Pools.IsPrivate(ctx, c.URL) {
		return
	}
	c.Extra = slices.Concat(c.Extra, client.Headers(headers))
	if !secure && !c.HasAPIKey {
		c.Host = client.Host
	}
}

// noteServed follows a request that addressBackend has given its client's host.
func (w *Worker) noteServed(run *jobRun) {
	c, status := &run.call, run.outcome.Status
	served := status >= http.StatusOK && status < http.StatusBadRequest
	if served && c.Host != "" {
		w.Pools.NoteServed(run.turn.Entry.Lane.Target, c.Host, forwarded.SchemeIn(c.Extra))
	}
}
