package replication

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/ordering"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Each region is a group of its own. This file reads the groups of other regions, and export.go moves their copies.

// policyScript sets the caller's failover policy. Its arguments are the process's token, and the policy or "".
const policyScript = `
isFull()
if ARGV[4] == '' then return call('HDEL', prefix .. 'failover', me) end
return call('HSET', prefix .. 'failover', me, ARGV[3] .. ARGV[4])
`

// membersScript returns each node's ID, the time of its last renewal, its age, and its policy. The policy is void once another
// process has the lease, because that may have another policy.
const membersScript = `
local list, found = call('ZRANGE', nodes, 0, -1, 'WITHSCORES'), {}
for i = 1, #list, 2 do
  local token, policy = call('HGET', lease(list[i]), 'token'), call('HGET', prefix .. 'failover', list[i]) or ''
  if token and string.sub(policy, 1, #token) ~= token then policy = '' end
  for _, v in ipairs({list[i], list[i + 1], string.format('%d', now - list[i + 1]), policy}) do found[#found + 1] = v end
end
return found
`

// Region is the group of another region.
type Region struct {
	r        *Valkey
	keyspace keyspace
}

// Region returns the group of a region, which may be this one.
func (r *Valkey) Region(name string) Region {
	return Region{r, r.settings.keyspaceOf(r.settings.Group[:len(r.settings.Group)-len(r.settings.Region)] + name)}
}

// in returns a script that runs on the region's keys.
func (g Region) in(s script) script {
	s.keyspace = &g.keyspace
	return s
}

// Member is a node that has copies or a lease.
type Member struct {
	ID string
	// Policy is what the node has passed to SetPolicy.
	Policy string
	// Age is for how long the node has not renewed its lease, and Lapsed the part of that in which this node has reached Valkey.
	Age, Lapsed time.Duration
	renewedAt   int64
}

// SetPolicy stores a text that other regions can read after this node is gone.
func (r *Valkey) SetPolicy(ctx context.Context, policy string) error {
	_, err := r.run(ctx, r.scripts.policy, r.token, policy)
	return err
}

// Members returns the region's nodes, the longest lapse first.
func (g Region) Members(ctx context.Context) (list []Member, _ error) {
	if !g.r.state().reachable() {
		return nil, errUnavailable
	}
	fields, err := g.r.texts(ctx, g.in(g.r.scripts.members))
	for since := g.r.lease.view.Load().since; len(fields) >= 4; fields = fields[4:] {
		renewedAt, _ := strconv.ParseInt(fields[1], 10, 64) // only the scripts write these values
		age, _ := strconv.ParseInt(fields[2], 10, 64)
		lapsed := time.Duration(min(age, renewedAt+age-since)) * time.Millisecond
		list = append(list, Member{
			ID: fields[0], Policy: fields[3][min(tokenLength, len(fields[3])):],
			Age: time.Duration(age) * time.Millisecond, Lapsed: lapsed, renewedAt: renewedAt,
		})
	}
	return list, err
}

// Orphan is Replicator.Orphan for the region.
func (g Region) Orphan(ctx context.Context, id job.ID) (job.Snapshot, bool) {
	c, err := g.r.readCopy(ctx, g.in(g.r.scripts.read), id.String(), strconv.FormatInt(g.r.staleAfter(), 10))
	return c.Snapshot(), err == nil
}

// Has reports whether the region has a copy of a job that Valkey will keep.
func (g Region) Has(ctx context.Context, id job.ID) bool {
	_, err := g.r.readCopy(ctx, g.in(g.r.scripts.read), id.String())
	return err == nil && g.r.state() == healthy
}

// Ordered is Replicator.Ordered for the region.
func (g Region) Ordered(ctx context.Context, key job.OrderHash) (ordering.Part, error) {
	return g.r.ordered(ctx, g.in(g.r.scripts.ordered), key, job.ID{})
}

// Find returns the copy that has an idempotency key. Its Job is nil if there is none.
func (g Region) Find(ctx context.Context, key job.KeyHash) (job.Snapshot, error) {
	c, err := g.find(ctx, key)
	if errors.Is(err, store.ErrNotFound) {
		err = nil
	}
	return c.Snapshot(), err
}

func (g Region) find(ctx context.Context, key job.KeyHash) (Copy, error) {
	if !g.r.state().reachable() {
		return Copy{}, errUnavailable
	}
	id, err := link.Do(ctx, g.r.link, func(ctx context.Context, c valkey.Client) (string, error) {
		return c.Do(ctx, c.B().Get().Key(g.keyspace.prefix+"key:"+KeyName(key)).Build()).ToString()
	})
	switch {
	case valkey.IsValkeyNil(err):
		return Copy{}, store.ErrNotFound
	case err != nil:
		return Copy{}, err
	}
	return g.r.readCopy(ctx, g.in(g.r.scripts.read), id)
}
