package results

import (
	"context"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// deleteScript deletes a value unless it belongs to another job. KEYS: entry or result. ARGV: job ID.
const deleteScript = `
local ok, value = pcall(cjson.decode, redis.pcall('GET', KEYS[1]))
if ok and type(value) == 'table' and (value.job_id or value.claim) == ARGV[1] then return redis.call('DEL', KEYS[1]) end
return 0
`

// Delete deletes the entries and results of finished jobs, given with their idempotency keys. It first waits for the
// buffered writes, which would restore them.
func (r *Region) Delete(ctx context.Context, jobs map[job.ID]job.Key) error {
	ctx, cancel := context.WithTimeout(ctx, 2*recordTimeout)
	defer cancel()
	for written, due := r.waiting.progress(); written < due; written, _ = r.waiting.progress() {
		if !ctxtime.Sleep(ctx, 5*time.Millisecond) {
			return ctx.Err()
		}
	}
	_, err := link.Do(ctx, r.background, func(ctx context.Context, c valkey.Client) (struct{}, error) {
		var commands []valkey.Completed
		for id, key := range jobs {
			names := []string{r.key(key), r.resultKey(key)}
			if isAmbiguous(key) {
				names = append(names, mirrorOf(names[0], r.cfg.Prefix), mirrorOf(names[1], r.cfg.ResultPrefix))
			}
			for _, name := range names {
				commands = append(commands, c.B().Eval().Script(deleteScript).Numkeys(1).Key(name).Arg(id.String()).Build())
			}
		}
		return struct{}{}, firstError(c.DoMulti(ctx, commands...))
	})
	return err
}
