package replication

import (
	"context"
	"encoding/hex"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/ordering"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// orderedScript returns the ID and the number of an order key's first job, and the number of its last, or nothing. Its arguments are
// the key's hash and the caller's next job. It removes the entries whose copy was evicted, or ended by a release without order keys.
const orderedScript = `
if call('HEXISTS', taken(me), ARGV[4]) == 1 then return {ARGV[4], '0', '0'} end
local list = ordered(ARGV[3])
while true do
  local id = call('ZRANGE', list, 0, 0)[1]
  if not id then return {} end
  if call('HGET', copy(id), 'finished') == '0' then
    return {id, call('ZSCORE', list, id), call('ZRANGE', list, -1, -1, 'WITHSCORES')[2]}
  end
  call('ZREM', list, id)
end
`

// orderOf returns the write.order of a job.
func orderOf(j *job.Job) string {
	if !j.Request.Ordered() {
		return ""
	}
	key := j.Request.OrderHash()
	return hex.EncodeToString(key[:]) + strconv.FormatUint(j.OrderSeq, 10)
}

// Ordered returns the first and the last unfinished copy of an order key, whichever nodes hold them. Its errors are faults.
//
// next is the job that this node is about to release, or zero. If another node has taken it over, later jobs may have run there. It is
// then reported as first with the number 0, so it waits until this node drops it.
func (r *Valkey) Ordered(ctx context.Context, key job.OrderHash, next job.ID) (ordering.Part, error) {
	return r.ordered(ctx, r.scripts.ordered, key, next)
}

func (r *Valkey) ordered(ctx context.Context, s script, key job.OrderHash, next job.ID) (part ordering.Part, _ error) {
	fields, err := r.readOrdered(ctx, s, key, next)
	if err != nil {
		return part, &fault.Error{
			Kind: fault.Unavailable, Detail: "valkey may have earlier jobs with this order_key, and is unavailable", RetryAfter: time.Second, Err: err,
		}
	}
	if len(fields) > 0 { // only writeScript writes these values
		id, _ := job.ParseID(fields[0])
		first, _ := strconv.ParseFloat(fields[1], 64)
		last, _ := strconv.ParseFloat(fields[2], 64)
		part.First, part.LastSeq = &ordering.Position{Seq: uint64(first), ID: id}, uint64(last)
	}
	return part, nil
}

func (r *Valkey) readOrdered(ctx context.Context, s script, key job.OrderHash, next job.ID) ([]string, error) {
	if !r.state().reachable() {
		return nil, errUnavailable
	}
	reply, err := r.run(ctx, s, hex.EncodeToString(key[:]), next.String())
	if err != nil {
		return nil, err
	}
	return reply.AsStrSlice()
}
