package digests

import (
	"context"
	"iter"
	"time"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// KeptKeys is store.KeyKeeper.KeptKeys without the keys whose time has ended. It yields nothing for another store.
func KeptKeys(ctx context.Context, s any) iter.Seq2[store.KeptKey, error] {
	return func(yield func(store.KeptKey, error) bool) {
		keeper, ok := s.(interface {
			KeptKeys(context.Context) iter.Seq2[store.KeptKey, error]
		})
		if !ok {
			return
		}
		now := time.Now().UnixMilli()
		for k, err := range keeper.KeptKeys(ctx) {
			if (err != nil || k.Until > now) && !yield(k, err) {
				return
			}
		}
	}
}
