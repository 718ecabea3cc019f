package results

import (
	"context"
	"encoding/hex"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/cluster/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// connectWait is how long Connect waits for Valkey, unless Config.Timeout is longer.
	connectWait = 2 * time.Second
	// reconnectPause is how often KeepConnected checks the connection.
	reconnectPause = time.Second
	// visitTTL is how long a node that has stopped can make a new one count the store as shared.
	visitTTL = 10 * time.Second
)

// Connect opens the connection that claims and lookups use. Call it before the first request: the handshakes may take longer
// than Config.Timeout, and a claim that times out lets a duplicate through.
func (r *Region) Connect(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, max(connectWait, r.cfg.Timeout))
	defer cancel()
	if err := r.foreground.Connect(ctx); err != nil {
		return err
	}
	r.visit(ctx)
	return nil
}

// KeepConnected reopens that connection whenever it is lost, and looks for other nodes, until ctx ends.
func (r *Region) KeepConnected(ctx context.Context) {
	for ctxtime.Sleep(ctx, reconnectPause) {
		_ = r.foreground.Connect(ctx) // the calls that fail report the outage
		r.visit(ctx)
	}
}

// visit writes the node's identity to a key that all nodes write. A different previous value shows that the node is not alone.
func (r *Region) visit(ctx context.Context) {
	if !r.cfg.Claims {
		return
	}
	self := hex.EncodeToString(r.cfg.Node[:]) + r.cfg.Instance
	last, err := link.Do(ctx, r.background, func(ctx context.Context, c valkey.Client) (string, error) {
		return stringOrEmpty(c.Do(ctx, c.B().Set().Key(r.cfg.Prefix+"last-node").Value(self).Get().Px(visitTTL).Build()))
	})
	if err == nil {
		r.health.visited(last != "" && last != self)
	}
}
