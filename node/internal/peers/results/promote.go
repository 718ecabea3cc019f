package results

import (
	"context"
	"crypto/sha1" //nolint:gosec // Valkey names a script by its SHA-1
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/valkey-io/valkey-go"
)

// promoteScript turns claims into the entries of their jobs. Most of an entry is in its claim already, so a job costs a fifth of the
// bytes of confirmScript. It returns the number of keys that hold neither the job's claim nor its entry, and so need confirmScript.
// KEYS: entries. ARGV: the time in Unix ms, and for each key the job id, the payload hash and the fingerprint in
// 32 digits each, followed by the TTL in ms.
//
// It cuts at fixed positions, because patterns or cjson would add a third to its CPU time. A claim ends with its user, if it has one.
const promoteScript = `
local missed, sub = 0, string.sub
local queued = '","status":"queued","recorded_at":' .. ARGV[1] .. ',"source":"` + source + `"'
for i, text in ipairs(redis.call('MGET', unpack(KEYS))) do
  local arg = ARGV[i + 1]
  local id = sub(arg, 1, 32)
  if text and sub(text, 1, 42) == '{"claim":"' .. id then
    local at = string.find(text, ',"user":"', 43, true)
    local user = at and sub(text, at, -2) or ''
    local hashes = ',"payload":"' .. sub(arg, 33, 64) .. '","fingerprint":"' .. sub(arg, 65, 96)
    redis.call('SET', KEYS[i], '{"job_id":"' .. id .. queued .. user .. hashes .. '"}', 'PX', sub(arg, 97))
  elseif not text or sub(text, 1, 43) ~= '{"job_id":"' .. id then
    missed = missed + 1
  end
end
return missed
`

var promoteSHA = fmt.Sprintf("%x", sha1.Sum([]byte(promoteScript))) //nolint:gosec // see the import

// promoter confirms the claims of new jobs in batches. A confirmation waits for no timer: until it arrives, a crash lets the claim
// expire, and a repeat in another region then runs the job again.
type promoter struct {
	cached atomic.Bool // Valkey had the script at the last call
	apart  atomic.Bool // Valkey has rejected a call with the keys of several slots
}

// splitPromotions returns the records that confirm a claim, and all others. It omits a confirmation that a later record overwrites.
func splitPromotions(list []record) (fresh, others []record) {
	for _, rec := range list {
		if rec.promotion != "" {
			fresh = append(fresh, rec)
			continue
		}
		if others = append(others, rec); rec.stored == "" && rec.void.IsZero() {
			fresh = slices.DeleteFunc(fresh, func(earlier record) bool { return earlier.key == rec.key })
		}
	}
	return fresh, others
}

// commands returns the calls of promoteScript for the records.
func (p *promoter) commands(c valkey.Client, fresh []record) (commands []valkey.Completed) {
	size := batchSize
	if c.Mode() == valkey.ClientModeCluster || p.apart.Load() {
		size = 1
	}
	now := strconv.FormatInt(time.Now().UnixMilli(), 10)
	for part := range slices.Chunk(fresh, size) {
		keys, args, n := make([]string, len(part)), make([]string, len(part)), int64(len(part))
		for i, rec := range part {
			keys[i], args[i] = rec.key, rec.promotion
		}
		if p.cached.Load() {
			commands = append(commands, c.B().Evalsha().Sha1(promoteSHA).Numkeys(n).Key(keys...).Arg(now).Arg(args...).Build())
		} else {
			commands = append(commands, c.B().Eval().Script(promoteScript).Numkeys(n).Key(keys...).Arg(now).Arg(args...).Build())
		}
	}
	return commands
}

// succeeded reports whether the calls have left no key for confirmScript.
func (p *promoter) succeeded(replies []valkey.ValkeyResult) bool {
	for _, reply := range replies {
		missed, err := reply.AsInt64()
		if err != nil && strings.HasPrefix(err.Error(), "CROSSSLOT") {
			p.apart.Store(true)
		}
		if p.cached.Store(err == nil); err != nil || missed > 0 {
			return false
		}
	}
	return true
}

// writeEntries writes the key entries of a batch. That takes one round trip, or two if a claim is missing.
func (r *Region) writeEntries(ctx context.Context, c valkey.Client, list []record) error {
	fresh, others := splitPromotions(list)
	promotions := r.promoter.commands(c, fresh)
	replies := c.DoMulti(ctx, append(promotions, r.entriesOf(c, others)...)...)
	if !r.promoter.succeeded(replies[:len(promotions)]) {
		replies = c.DoMulti(ctx, r.entriesOf(c, list)...)
	}
	return firstError(replies)
}
