package replication

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"strconv"
	"sync"

	"github.com/valkey-io/valkey-go"
	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// valkeyGroup implements Group. It knows the nodes as of the last renewal.
type valkeyGroup struct{ r *Valkey }

func (g valkeyGroup) Run(ctx context.Context) {
	r := g.r
	var tending sync.WaitGroup
	defer tending.Wait()
	tending.Go(func() { r.tendHistory(ctx) })
	var seen seenLeases
	var first *leaseView
	var checked bool
	for range ctxtime.Rounds(ctx, r.interval()) {
		if r.node.Draining() || !r.state().reachable() {
			continue
		}
		if first == nil {
			first = r.lease.view.Load()
		}
		checked = checked || r.warnOfStrangers(first)
		r.logFailure(ctx, errors.Join(r.findCleared(ctx, &seen), r.takeOverLapsed(ctx)))
	}
}

func (g valkeyGroup) Lists(node string) bool { return g.r.lease.view.Load().renewedAt[node] != 0 }

func (g valkeyGroup) TakenOver(node string) bool {
	v := g.r.lease.view.Load()
	_, listed := v.renewedAt[node]
	return g.r.state().reachable() && !listed && v.Now >= v.completeAt
}

// Absent leaves out the running nodes that share a group without a cluster, because each serves only its own jobs.
func (g valkeyGroup) Absent() (nodes []string) {
	v, p := g.r.lease.view.Load(), g.r.node.Peers
	for node := range v.renewedAt {
		present := g.r.live(v, node)
		if p != nil {
			present = slices.Contains(p.PeerIDs(), node)
		}
		if node != g.r.cfg.NodeID && !present {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

func (g valkeyGroup) Others(ctx context.Context) ([]cluster.Member, error) {
	var others []cluster.Member
	for node := range g.r.lease.view.Load().renewedAt {
		if node != g.r.cfg.NodeID {
			others = append(others, cluster.Member{ID: node})
		}
	}
	var reading errgroup.Group
	for i := range others {
		reading.Go(func() (err error) {
			others[i].Address, err = g.r.addressOf(ctx, others[i].ID)
			return err
		})
	}
	return others, reading.Wait()
}

// addressOf returns the address in a node's lease, or "". The member list lacks a member that has lost Valkey, if
// Valkey provides that list.
func (r *Valkey) addressOf(ctx context.Context, node string) (string, error) {
	address, err := link.Do(ctx, r.link, func(ctx context.Context, c valkey.Client) (string, error) {
		return c.Do(ctx, c.B().Hget().Key(r.prefix+"lease:"+node).Field("address").Build()).ToString()
	})
	if valkey.IsValkeyNil(err) {
		return "", nil
	}
	return address, err
}

func (g valkeyGroup) CopiesOf(ctx context.Context, region, node string) (waiting int, takenOver bool) {
	prefix := g.r.Region(region).keyspace.prefix
	counts, err := link.Do(ctx, g.r.link, func(ctx context.Context, c valkey.Client) (counts [3]int64, err error) {
		for i, reply := range c.DoMulti(ctx,
			c.B().Zcount().Key(prefix+"held:"+node).Min("0").Max("0").Build(),
			c.B().Zcount().Key(prefix+"inbox:"+node).Min("0").Max("0").Build(),
			c.B().Exists().Key(prefix+"taken:"+node).Build(),
		) {
			if counts[i], err = reply.AsInt64(); err != nil {
				break
			}
		}
		return counts, err
	})
	if err != nil {
		return 0, false
	}
	waiting = int(counts[0] + counts[1])
	return waiting, waiting == 0 && counts[2] > 0
}

func (g valkeyGroup) Get(ctx context.Context, id job.ID, orphan bool) (Copy, error) {
	if orphan {
		return g.r.readCopy(ctx, g.r.scripts.read, id.String(), strconv.FormatInt(g.r.staleAfter(), 10))
	}
	return g.r.readCopy(ctx, g.r.scripts.read, id.String())
}

func (g valkeyGroup) Find(ctx context.Context, key job.KeyHash) (Copy, error) {
	return g.r.Region(g.r.settings.Region).find(ctx, key)
}

// KeyName returns the name of an idempotency key in a place.
func KeyName(key job.KeyHash) string { return hex.EncodeToString(key[:16]) }

func (g valkeyGroup) WereCopied(ctx context.Context, node string, ids []job.ID) ([]bool, error) {
	r, copied := g.r, make([]bool, len(ids))
	var reading errgroup.Group
	for i, id := range ids {
		reading.Go(func() (err error) {
			if _, err = g.Get(ctx, id, false); !errors.Is(err, store.ErrNotFound) {
				copied[i] = true
				return err
			}
			copied[i], err = link.Do(ctx, r.link, func(ctx context.Context, c valkey.Client) (bool, error) {
				return c.Do(ctx, c.B().Hexists().Key(r.prefix+"taken:"+node).Field(id.String()).Build()).AsBool()
			})
			return err
		})
	}
	return copied, reading.Wait()
}

// readCopy runs a script that returns at most one copy. Its errors are faults or store.ErrNotFound.
func (r *Valkey) readCopy(ctx context.Context, read script, args ...string) (Copy, error) {
	if !r.state().reachable() {
		return Copy{}, CopyUnreadable(errUnavailable)
	}
	reply, err := r.run(ctx, read, args...)
	if err != nil {
		return Copy{}, CopyUnreadable(err)
	}
	copies, unreadable, err := r.decodePage(reply)
	switch err = errors.Join(append(unreadable, err)...); {
	case err != nil:
		return Copy{}, CopyUnreadable(err)
	case len(copies) == 0:
		return Copy{}, store.ErrNotFound
	}
	return copies[0], nil
}

// decodePage decodes the reply of pageScript or readScript. It returns an error for each copy that is unreadable.
func (r *Valkey) decodePage(reply valkey.ValkeyMessage) (copies []Copy, unreadable []error, err error) {
	items, err := reply.ToArray()
	rows := make([]Row, len(items))
	for i, item := range items {
		fields, err := item.AsStrSlice()
		if err != nil {
			return nil, nil, err
		}
		id, _ := job.ParseID(fields[0]) // no copy decodes under the zero ID
		moves, _ := strconv.Atoi(fields[1])
		rows[i] = Row{ID: id, Moves: moves, Job: []byte(fields[2]), State: []byte(fields[3]), Payload: []byte(fields[4])}
	}
	copies, unreadable = r.Decode(rows)
	return copies, unreadable, err
}
