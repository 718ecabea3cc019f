package valkeylog

import (
	"context"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

var deleteScript = valkey.NewLuaScript("return {redis.call('UNLINK', unpack(KEYS))}")

// Delete implements transcript.Store. The writers' receipts have no payloads, and are left to expire.
func (s *Store) Delete(ctx context.Context, key transcript.Key) error {
	summary, _ := s.Stat(ctx, key) // a damaged transcript must be deleted too
	_, _, err := s.do(ctx, call{script: deleteScript, keys: s.keysOf(key), attempts: openAttempts})
	if err == nil && summary.Epoch != 0 {
		_ = s.unindex(ctx, summary) // the entry expires, and lists nothing meanwhile
	}
	return err
}
