package replication

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// Two groups may be on different shards, so no script can move a copy between them. A takeover across regions has three steps, each
// of which any node of the new region may repeat:
//
//  1. In the old group, the copy moves to an outbox and is listed as taken. The outbox is the inbox of a holder that is no node, so
//     the old region never takes the copy back.
//  2. The copy is added to an inbox in the new group, unless that group has it.
//  3. The copy is deleted from the old group.

// outboxPrefix precedes the new region's name in the name of an outbox. No node ID contains it.
const outboxPrefix = "="

// exportScript is step 1. Its arguments are the old holder, the outbox and the IDs. It returns how many of the copies have work left,
// or -1 if the old holder has a lease again.
const exportScript = `
local from, to, moved = ARGV[3], ARGV[4], 0
if call('EXISTS', lease(from)) == 1 then return -1 end
isFull()
for i = 5, #ARGV do
  local id = ARGV[i]
  local expiry = call('ZSCORE', inbox(from), id)
  if expiry and call('HGET', copy(id), 'holder') == from then
    if tonumber(expiry) == 0 then
      moved = moved + 1
      markTaken(from, id, call('HINCRBY', copy(id), 'moves', 2))
    end
    call('HSET', copy(id), 'holder', to)
    unlist(from, id)
    call('ZADD', inbox(to), expiry, id)
  end
end
return moved
`

// importScript is step 2. Its arguments are the ID of the encryption key, and the fields of each write with the new holder in place
// of the operation. It works on a full Valkey, because step 3 frees as much.
const importScript = `
isFull()
for i = 4, #ARGV, 12 do
  local to, id, moves, keep, key, job, state, payload, order, lasts = unpack(ARGV, i, i + 9)
  local name, finished = copy(id), tonumber(keep) > 0
  local holder = call('HGET', name, 'holder')
  if isOutbox(holder) then
    delete(id, holder)
    holder = false
  end
  if not holder then
    if not hasLease(to) then to = me end
    call('HSET', name, 'holder', to, 'moves', moves, 'finished', finished and '1' or keep, 'key', key, 'cipher', ARGV[3], 'job', job, 'state', state)
    if payload ~= '' then call('HSET', name, 'payload', payload, 'large', '1') end
    if key ~= '' and call('SET', index(key), id, 'NX') and finished then call('PEXPIRE', index(key), keep) end
    if order ~= '' and keep == '0' then
      call('HSET', name, 'order', order)
      call('ZADD', ordered(order), string.sub(order, 33), id)
    end
    call('ZADD', inbox(to), finished and expireCopy(id, keep, lasts) or '0', id)
  end
end
return 0
`

// exportedScript is step 3. Its arguments are the outbox and the IDs. The old holder has a copy again if it has returned to redeliver
// a webhook.
const exportedScript = `
for i = 4, #ARGV do
  if call('HGET', copy(ARGV[i]), 'holder') == ARGV[3] then delete(ARGV[i], ARGV[3]) end
end
return 0
`

// leftScript returns 1 if a job is on the caller's taken list, and its copy is gone or in an outbox.
const leftScript = `
local holder = call('HGET', copy(ARGV[3]), 'holder')
return (not holder or isOutbox(holder)) and call('HEXISTS', taken(me), ARGV[3]) or 0
`

// Export selects the copies that TakeOver moves.
type Export struct {
	// Silence is how long no peer must have vouched for the node.
	Silence time.Duration
	// WorkOnly leaves out the finished jobs, and moves the work in the order in which it is due: up to DueBy, unless that is zero.
	WorkOnly bool
	DueBy    time.Time
	Moves    func(store.Handed) bool
}

// TakeOver moves copies of a node to the inboxes of this region, unless the node has renewed its lease since Members. It returns how
// many of them have work left, and how many copies it could not read.
func (g Region) TakeOver(ctx context.Context, node Member, e Export) (moved, unreadable int, _ error) {
	r := g.r
	left, err := r.count(ctx, g.in(r.scripts.revoke), node.ID, strconv.FormatInt(node.renewedAt, 10), strconv.FormatInt(e.Silence.Milliseconds(), 10))
	if left < 0 {
		err = IsRunning(node.ID)
	}
	if err == nil && !e.WorkOnly {
		r.logFailure(ctx, g.importRecords(ctx, node.ID)) // the jobs must not wait for a disk that is full
	}
	if err != nil || left == 0 {
		return 0, 0, err
	}
	offset := 0
	export := func(page []Copy) error {
		leaving := slices.DeleteFunc(page, func(c Copy) bool { return !e.Moves(c.Handed) })
		n, err := g.export(ctx, node.ID, leaving)
		moved, offset = moved+n, offset+len(page)-len(leaving)
		return err
	}
	if e.WorkOnly {
		err = g.eachWorkPage(ctx, node.ID, e.DueBy, export)
		return moved, 0, err
	}
	for {
		page, bad, err := r.readPage(ctx, g.in(r.scripts.page), node.ID, offset)
		if err == nil {
			err = export(page)
		}
		if offset, unreadable = offset+len(bad), unreadable+len(bad); err != nil || len(page)+len(bad) == 0 {
			return moved, unreadable, err
		}
	}
}

// export takes copies of a node through all three steps, and returns how many of them have work left.
func (g Region) export(ctx context.Context, node string, page []Copy) (int, error) {
	if len(page) == 0 {
		return 0, nil
	}
	n, err := g.r.count(ctx, g.in(g.r.scripts.export), appendIDs(page, node, g.outbox())...)
	switch {
	case err != nil:
		return 0, err
	case n < 0:
		return 0, IsRunning(node)
	}
	return n, g.takeFromOutbox(ctx, len(page))
}

func (g Region) outbox() string { return outboxPrefix + g.r.settings.Region }

// EmptyOutbox completes the moves from the region to this one.
func (g Region) EmptyOutbox(ctx context.Context) error { return g.takeFromOutbox(ctx, math.MaxInt) }

// takeFromOutbox is EmptyOutbox, but stops once it has taken a number of copies.
func (g Region) takeFromOutbox(ctx context.Context, copies int) error {
	for r := g.r; copies > 0; {
		page, bad, err := r.readPage(ctx, g.in(r.scripts.page), g.outbox(), 0)
		if len(page) == 0 {
			return errors.Join(append(bad, err)...)
		}
		if err := r.importCopies(ctx, page); err != nil {
			return err
		}
		if _, err := r.run(ctx, g.in(r.scripts.exported), appendIDs(page, g.outbox())...); err != nil {
			return err
		}
		copies -= len(page)
	}
	return nil
}

func (r *Valkey) importCopies(ctx context.Context, page []Copy) error {
	args := []string{r.codec.keyID()}
	for _, c := range page {
		w, err := r.codec.encode(OpPut, c.Handed, stamp{}) // no store of this region has had the job
		if err != nil {
			return err
		}
		owner, err := r.newOwner(ctx, c.Job)
		if err != nil {
			return err
		}
		w.Op = Op(owner)
		args = w.appendTo(args)
	}
	got, err := r.runAndWait(ctx, r.link, r.settings.WaitReplicas, r.scripts.importCopies, args...)
	if err == nil && !got.confirmed {
		return errUnavailable
	}
	return err
}

func appendIDs(copies []Copy, args ...string) []string {
	for _, c := range copies {
		args = append(args, c.Job.ID.String())
	}
	return args
}
