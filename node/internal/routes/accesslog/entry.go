package accesslog

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

// Entry is the part of a line that the request's handler fills in before it returns.
type Entry struct {
	User string
	// FromNode marks a request that another node has forwarded, and logs too.
	FromNode bool
	// Kind is the label of the request's kind.
	Kind string
	// BrokenBy is who has ended a response before its end, or "".
	BrokenBy Party
	// Timing is called after the response. It is nil unless the request has waited for a backend at this node.
	Timing func() Timing
}

// Party is who has broken a response.
type Party string

// The values of Party. Timeout is any of the node's timeouts.
const (
	Backend Party = "backend"
	Client  Party = "client"
	Timeout Party = "timeout"
)

// Timing is where a request has spent its time.
type Timing struct {
	Wait, AtBackend time.Duration
	// Backend got the latest attempt that has ended.
	Backend string
	// TimedOut is set if the node has ended that attempt.
	TimedOut bool
}

type entryKey struct{}

// EntryOf returns the entry of a request, or nil if the request is not logged.
func EntryOf(ctx context.Context) *Entry {
	e, _ := ctx.Value(entryKey{}).(*Entry)
	return e
}

func (e *Entry) addTo(line *slog.Record, response http.Header) {
	addText := func(key, value string) {
		if value != "" {
			line.AddAttrs(slog.String(key, clip(value)))
		}
	}
	if e.Timing != nil {
		t := e.Timing()
		line.AddAttrs(slog.Int64("wait_ms", t.Wait.Milliseconds()), slog.Int64("backend_ms", t.AtBackend.Milliseconds()))
		addText("backend", cmp.Or(t.Backend, response.Get(routing.BackendHeader)))
		if t.TimedOut && e.BrokenBy == Backend {
			e.BrokenBy = Timeout
		}
	} else {
		addText("owner", response.Get(cluster.OwnerHeader))
	}
	addText("kind", e.Kind)
	addText("broken_by", string(e.BrokenBy))
	addText("user_id", e.User)
	addText("job_id", response.Get("X-Aqueduct-Job-Id"))
	if e.FromNode {
		line.AddAttrs(slog.Bool("forwarded", true))
	}
}
