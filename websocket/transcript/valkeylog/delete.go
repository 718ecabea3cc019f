package valkeylog

import (
	"context"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

var deleteScript = valkey.NewLuaScript("return {redis.call('UNLINK', unpack(KEYS))}")

// Delete implements transcript.Store. The writers' receipts have no payloads, and are left to expire.
func (s *Store) Delete(ctx context.Context, key transcript.Key) error {
	_, _, err := s.do(ctx, call{script: deleteScript, keys: s.keysOf(key), attempts: openAttempts})
	return err
}
