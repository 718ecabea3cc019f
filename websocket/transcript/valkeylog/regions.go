package valkeylog

import (
	"context"
	"time"

	"github.com/valkey-io/valkey-go"
)

// enrollScript returns each name and its time in turn. The key outlives any outage that a fleet sits out.
var enrollScript = valkey.NewLuaScript(`
redis.pcall('HSET', KEYS[1], ARGV[1], ARGV[2]) -- a full Valkey must still respond
redis.call('EXPIRE', KEYS[1], 30 * 86400)
return redis.call('HGETALL', KEYS[1])`)

// Enroll records that a region's nodes use this store, and returns when each region has last done so.
func (s *Store) Enroll(ctx context.Context, region string) (map[string]time.Time, error) {
	args := []string{region, decimal(time.Now().UnixMilli())}
	reply, _, err := s.do(ctx, call{enrollScript, []string{s.cfg.Prefix + "regions"}, args, 1})
	regions := make(map[string]time.Time)
	for i := 0; i+1 < len(reply) && err == nil; i += 2 {
		var name string
		var at int64
		if name, err = reply[i].ToString(); err == nil {
			at, err = reply[i+1].AsInt64()
		}
		regions[name] = time.UnixMilli(at)
	}
	return regions, err
}
