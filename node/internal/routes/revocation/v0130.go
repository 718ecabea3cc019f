package revocation

import (
	"context"
	"maps"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

// PathV0130 is the route at which v0.13.0 sends and receives revocations.
const PathV0130 = "/internal/revocations"

// BridgeV0130 exchanges revocations with the members that run v0.13.0.
type BridgeV0130 struct {
	List    *List
	Members exchange.Peers
}

// Run sends the revocations after each change until ctx ends. It repeats them in each syncInterval, because such a
// member drops those of users whose token it has.
func (b BridgeV0130) Run(ctx context.Context) error {
	type sent struct {
		revoked records
		at      time.Time
	}
	rounds := &exchange.Rounds[sent]{Peers: b.Members, Enabled: func() bool { return true }}
	rounds.Update = func(ctx context.Context, id string, last *sent) {
		revoked := b.List.snapshot()
		maps.DeleteFunc(revoked, func(_ string, r record) bool { return r.RevokedAt == 0 })
		isRepeat := maps.Equal(revoked, last.revoked) && time.Since(last.at) < syncInterval
		if len(revoked) == 0 || isRepeat {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, syncInterval)
		defer cancel()
		if _, err := exchange.Send(ctx, b.Members, id, PathV0130, revoked); err == nil {
			*last = sent{revoked, time.Now()}
		}
	}
	return rounds.Run(ctx)
}

// ServeHTTP serves PathV0130.
func (b BridgeV0130) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(revoked records) (records, error) {
		b.List.table.Merge(revoked.revocations()...)
		return records{}, nil
	})
}
