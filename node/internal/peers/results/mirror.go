package results

import (
	"context"
	"crypto/sha256"
	"strconv"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// An ambiguous key has values under a name of its own. They are mirrored under its wire hash, where other
// applications read them, unless another user's key has that name. The key whose user ID has no colon may evict a
// mirror, because it has no other name.

// mirrorScript writes a value unless the name has one of another user, or a later one.
// KEYS: mirror. ARGV: value, TTL in ms.
const mirrorScript = `
local text = redis.pcall('GET', KEYS[1])
if text then
  local new, ok, old = cjson.decode(ARGV[1]), pcall(cjson.decode, text)
  if not ok or type(old) ~= 'table' or old.user ~= new.user or tostring(old.job_id or '') > new.job_id then return 0 end
  if old.job_id == new.job_id and new.status == 'queued' then return 0 end
end
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
return 1
`

// evictScript deletes a value if it is unchanged. KEYS: entry. ARGV: value.
const evictScript = `
if redis.pcall('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end
return 0
`

// mirrorOf returns the name of a value's mirror, or "" if its key is not ambiguous.
func mirrorOf(name, prefix string) string {
	if n := len(prefix) + 2*sha256.Size; len(name) > n {
		return name[:n]
	}
	return ""
}

// mirrorsOf returns the commands that mirror the records of ambiguous keys.
func (r *Region) mirrorsOf(c valkey.Client, list []record) (commands []valkey.Completed) {
	eval := func(script, name string, args ...string) {
		if name != "" {
			commands = append(commands, c.B().Eval().Script(script).Numkeys(1).Key(name).Arg(args...).Build())
		}
	}
	for _, rec := range list {
		if mirror := mirrorOf(rec.outdated, r.cfg.ResultPrefix); mirror != "" {
			eval(outdateScript, mirror, rec.stored, rec.outdated[len(mirror)+1:]) // see nameOf
		}
		entry, result := mirrorOf(rec.key, r.cfg.Prefix), mirrorOf(rec.resultKey, r.cfg.ResultPrefix)
		switch {
		case entry == "" && result == "":
		case rec.void.IsZero():
			ttl := strconv.FormatInt(rec.ttl.Milliseconds(), 10)
			eval(mirrorScript, result, rec.result, ttl)
			eval(mirrorScript, entry, rec.entry, ttl)
		default:
			eval(abandonScript, entry, rec.void.String())
		}
	}
	return commands
}

// evictMirror deletes the value at a key's own name if it is another user's entry, and reports whether it has.
func (r *Region) evictMirror(ctx context.Context, key job.Key, text string) bool {
	if text == "" {
		return false
	}
	if e, own := parseEntry(text, key); own || e.User == "" {
		return false
	}
	_, err := link.Do(ctx, r.foreground, func(ctx context.Context, c valkey.Client) (int64, error) {
		return c.Do(ctx, c.B().Eval().Script(evictScript).Numkeys(1).Key(r.key(key)).Arg(text).Build()).AsInt64()
	})
	return err == nil
}
