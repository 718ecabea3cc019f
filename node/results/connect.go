package results

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// connectWait is how long Connect waits for Valkey, unless Config.Timeout is longer.
	connectWait = 2 * time.Second
	// reconnectPause is how often KeepConnected checks the connection.
	reconnectPause = time.Second
)

// Connect opens the connection that claims and lookups use. Call it before the first request: the handshakes may take longer
// than Config.Timeout, and a claim that times out lets a duplicate through.
func (r *Region) Connect(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, max(connectWait, r.cfg.Timeout))
	defer cancel()
	return r.foreground.Connect(ctx)
}

// KeepConnected reopens that connection whenever it is lost, until ctx ends.
func (r *Region) KeepConnected(ctx context.Context) {
	for ctxtime.Sleep(ctx, reconnectPause); ctx.Err() == nil; ctxtime.Sleep(ctx, reconnectPause) {
		_ = r.foreground.Connect(ctx) // the calls that fail report the outage
	}
}
