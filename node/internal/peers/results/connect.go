package results

import (
	"context"
	"encoding/hex"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
)

const (
	// connectWait is how long Connect waits for Valkey, unless Config.Timeout is longer.
	connectWait = 2 * time.Second
	// reconnectPause is the time between two rounds of KeepConnected.
	reconnectPause = time.Second
	// pingRounds is how many rounds pass between two checks of the connection while nothing fails.
	pingRounds = 10
	// visitRounds is how many rounds pass between two visits while they find other nodes. They must take less than visitTTL.
	visitRounds = 5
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
	var sawOther bool
	for round := 0; ctxtime.Sleep(ctx, reconnectPause); round++ {
		check := r.needsConnect.Swap(false) || round%pingRounds == 0
		if check && r.foreground.Connect(ctx) != nil { // the calls that fail report the outage
			r.needsConnect.Store(true)
		}
		if check || !sawOther || round%visitRounds == 0 {
			sawOther = r.visit(ctx)
		}
	}
}

// visit writes the node's identity to a key that all nodes write. A different previous value shows that the node is not alone.
func (r *Region) visit(ctx context.Context) (sawOther bool) {
	if !r.cfg.Claims {
		return false
	}
	self := hex.EncodeToString(r.cfg.Node[:]) + r.cfg.Instance
	last, err := link.Do(ctx, r.background, func(ctx context.Context, c valkey.Client) (string, error) {
		return stringOrEmpty(c.Do(ctx, c.B().Set().Key(r.cfg.Prefix+"last-node").Value(self).Get().Px(visitTTL).Build()))
	})
	if err != nil {
		r.needsConnect.Store(true)
		return false
	}
	sawOther = last != "" && last != self
	r.health.visited(sawOther, last == self)
	return sawOther
}
