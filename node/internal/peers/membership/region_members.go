package membership

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/redirect"
)

const regionMembersKey = "region-members"

// StoredRegionMembers returns what KeepRegionMembers has stored. After an error, the node starts from its seeds.
func StoredRegionMembers(ctx context.Context, records store.KeyValues) (list []redirect.Region) {
	if pairs, _ := records.ReadPairs(ctx, []byte(regionMembersKey), []byte(regionMembersKey+"\x00"), 1); len(pairs) > 0 {
		_ = json.Unmarshal(pairs[0].Value, &list)
	}
	return list
}

// KeepRegionMembers stores the learned members of other regions until ctx ends, for a restart after their seeds have stopped.
func KeepRegionMembers(ctx context.Context, records store.KeyValues, router *redirect.Router) {
	stored, _ := json.Marshal(StoredRegionMembers(ctx, records)) // strings cannot fail
	for range ctxtime.Rounds(ctx, time.Second) {
		value, _ := json.Marshal(router.Learned())
		pair := store.Pair{Key: []byte(regionMembersKey), Value: value}
		if !bytes.Equal(value, stored) && records.WritePairs(ctx, []store.Pair{pair}) == nil {
			stored = value
		}
	}
}
