package results

import (
	"context"
	"iter"
	"strconv"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// KeepResults stores the results of finished jobs with a full TTL and returns their Valkey keys by job ID. If Valkey already has
// the result of the same job, or of a later job with that key, only its TTL is renewed, because the node's own copy may have been
// truncated since. An error comes from the iterator or means that some results were not stored, so the caller must retain them.
func (r *Region) KeepResults(ctx context.Context, jobs iter.Seq2[job.Snapshot, error]) (map[job.ID]string, error) {
	if r == nil {
		return nil, errNoValkey
	}
	names := make(map[job.ID]string)
	answers := func(yield func(keyedResult, error) bool) {
		for s, err := range jobs {
			if err != nil {
				yield(keyedResult{}, err)
				return
			}
			a := keyedResult{id: s.Job.ID, key: r.resultKey(s.Job.Request.Key()), text: Snapshot(s, nil, r.cfg.MaxBytes)}
			names[a.id] = a.key
			if !yield(a, nil) {
				return
			}
		}
	}
	return names, inBatches(answers, func(list []keyedResult) error { return r.keep(ctx, list) })
}

// keyedResult is a job's encoded result and its Valkey key.
type keyedResult struct {
	id        job.ID
	key, text string
}

func (a keyedResult) size() int { return len(a.text) }

func (r *Region) keep(ctx context.Context, list []keyedResult) error {
	_, err := link.Do(ctx, r.background, func(ctx context.Context, c valkey.Client) (struct{}, error) {
		commands := make([]valkey.Completed, len(list))
		for i, a := range list {
			commands[i] = a.keep(c, r.cfg.TTL)
		}
		return struct{}{}, firstError(c.DoMulti(ctx, commands...))
	})
	return err
}

// keep returns a command that stores the result, unless the key holds the result of this job or of a later one. Either way, the
// command sets the TTL to ttl.
func (a keyedResult) keep(c valkey.Client, ttl time.Duration) valkey.Completed {
	life := strconv.FormatInt(ttl.Milliseconds(), 10)
	return c.B().Eval().Script(keepScript).Numkeys(1).Key(a.key).Arg(a.id.String(), a.text, life).Build()
}

// keepScript sets a result. If the result of the same or a later job is present, it only renews the TTL. It compares job IDs, which
// sort by acceptance time. KEYS: result. ARGV: job id, result, TTL in ms.
const keepScript = `
local text = redis.pcall('GET', KEYS[1])
local ok, kept = pcall(cjson.decode, text)
if not ok or type(kept) ~= 'table' or type(kept.job_id) ~= 'string' or kept.job_id < ARGV[1] then text = ARGV[2]
elseif kept.user and kept.user ~= cjson.decode(ARGV[2]).user then text = ARGV[2] end
redis.call('SET', KEYS[1], text, 'PX', ARGV[3])
return 1
`
