package replication

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// An inbox is sorted by job ID, and Valkey cannot read the encrypted due times. A node therefore first reads only the states, which
// are small, and then the whole copies in the order in which they are due.

// listedPerCall bounds the copies of one call of dueScript, to about 1 MB.
const listedPerCall = 4096

// dueScript lists the copies of an inbox that have work left, from the end, so that it skips none while other nodes remove some. Its
// arguments are the node, the rank before which to list or -1, and the number of copies. It returns the rank at which it has begun,
// and then each copy's ID, state and order key. It omits a long state, because the job has then had an attempt.
const dueScript = `
local node, before = ARGV[3], tonumber(ARGV[4])
local work = call('ZCOUNT', inbox(node), 0, 0)
if before < 0 or before > work then before = work end
local first = math.max(before - ARGV[5], 0)
local list = {tostring(first)}
if before == 0 then return list end
for _, id in ipairs(call('ZRANGE', inbox(node), first, before - 1)) do
  local c = call('HSTRLEN', copy(id), 'state') < 256 and call('HMGET', copy(id), 'state', 'order') or {}
  list[#list + 1], list[#list + 2], list[#list + 3] = id, c[1] or '', string.sub(c[2] or '', 1, 32)
end
return list
`

// pickScript is pageScript for given copies. Its arguments are the node, the limit on the bytes, and the IDs. It returns how many
// IDs it has dealt with, and the page.
const pickScript = `
local node, page, bytes = ARGV[3], {}, 0
for i = 5, #ARGV do
  local c = call('ZSCORE', inbox(node), ARGV[i]) and call('HMGET', copy(ARGV[i]), 'holder', 'moves', 'job', 'state', 'payload') or {}
  if c[1] == node then
    page[#page + 1] = {ARGV[i], c[2] or '', c[3] or '', c[4] or '', c[5] or ''}
    bytes = bytes + #(c[3] or '') + #(c[4] or '') + #(c[5] or '')
    if bytes > tonumber(ARGV[4]) then return {i - 4, page} end
  end
end
return {#ARGV - 4, page}
`

// eachWorkPage calls handle with the copies in a node's inbox that have work left, the earliest first. It leaves out those that are
// unreadable, arrive meanwhile, or are due after dueBy, unless that is zero.
func (g Region) eachWorkPage(ctx context.Context, node string, dueBy time.Time, handle func([]Copy) error) error {
	r := g.r
	due, err := g.dueTimes(ctx, node)
	if err != nil {
		return err
	}
	maps.DeleteFunc(due, func(_ string, at int64) bool { return !dueBy.IsZero() && at > dueBy.UnixMilli() })
	ids := slices.SortedFunc(maps.Keys(due), func(a, b string) int { return cmp.Or(cmp.Compare(due[a], due[b]), cmp.Compare(a, b)) })
	for len(ids) > 0 && !r.node.Draining() {
		page, covered, err := g.pick(ctx, node, ids[:min(len(ids), batchJobs)])
		if err == nil && len(page) > 0 {
			err = handle(page)
		}
		if err != nil {
			return err
		}
		ids = ids[covered:]
	}
	return nil
}

// pick reads the first copies of a list, and returns how many IDs they cover.
func (g Region) pick(ctx context.Context, node string, ids []string) (page []Copy, covered int64, _ error) {
	reply, err := g.r.run(ctx, g.in(g.r.scripts.pick), append([]string{node, strconv.Itoa(batchBytes)}, ids...)...)
	if err != nil {
		return nil, 0, err
	}
	parts, err := reply.ToArray()
	if err == nil {
		covered, err = parts[0].AsInt64()
	}
	if err == nil {
		page, _, err = g.r.decodePage(parts[1])
	}
	return page, covered, err
}

// dueTimes returns when the work in an inbox is due, in Unix ms by job ID. A parked job is due with the first job of its order key.
func (g Region) dueTimes(ctx context.Context, node string) (map[string]int64, error) {
	due, keyDue, parked := make(map[string]int64), make(map[string]int64), make(map[string]string)
	for before := "-1"; before != "0"; {
		list, err := g.r.texts(ctx, g.in(g.r.scripts.due), node, before, strconv.Itoa(listedPerCall))
		if err != nil {
			return nil, err
		}
		before = list[0]
		for fields := range slices.Chunk(list[1:], 3) {
			name, state, key := fields[0], fields[1], fields[2]
			var p progress
			if id, err := job.ParseID(name); err == nil && state != "" {
				_ = g.r.codec.unmarshal(id, "state", []byte(state), &p) // the copy then counts as due
			}
			if p.State.Parked() {
				parked[name] = key
			} else {
				due[name], keyDue[key] = p.State.DueAt, p.State.DueAt
			}
		}
	}
	for name, key := range parked {
		due[name] = keyDue[key]
	}
	return due, nil
}
