package replication

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// takeOverLapsed takes over the jobs of every node whose lease has lapsed, and that responds to no peer. All nodes do so, and
// Valkey moves each copy once.
func (r *Valkey) takeOverLapsed(ctx context.Context) (err error) {
	v := r.lease.view.Load()
	for node := range r.unreadable.Range {
		if name, _ := node.(string); name != r.cfg.NodeID && (v.renewedAt[name] == 0 || r.live(v, name)) {
			r.unreadable.Delete(node) // the copies are another node's concern now
		}
	}
	var asking sync.WaitGroup
	var mayRun sync.Map // the IDs of the nodes that are not known to be gone
	for node := range v.renewedAt {
		if node != r.cfg.NodeID && !r.live(v, node) {
			asking.Go(func() {
				if r.vouch(ctx, node) {
					mayRun.Store(node, true)
				}
			})
		}
	}
	asking.Wait()
	for node, renewedAt := range v.renewedAt {
		_, spared := mayRun.Load(node)
		if node == r.cfg.NodeID || spared || v.Now-max(renewedAt, v.since) < r.cfg.Takeover.Milliseconds() {
			continue
		}
		if _, failed := r.takeOver(ctx, node, renewedAt, r.cfg.Takeover); !fault.Is(failed, fault.Conflict) {
			err = errors.Join(err, failed)
		}
	}
	return err
}

// takeOver moves a node's copies to the inboxes of their tenants' owners, unless the node has renewed its lease after renewedAt, or
// has responded to a peer within silence. It returns the number of moved jobs that have work left.
func (r *Valkey) takeOver(ctx context.Context, node string, renewedAt int64, silence time.Duration) (moved int, err error) {
	left, err := r.count(ctx, r.scripts.revoke, node, strconv.FormatInt(renewedAt, 10), strconv.FormatInt(silence.Milliseconds(), 10))
	switch {
	case err != nil:
		return 0, err
	case left < 0:
		return 0, IsRunning(node)
	case !r.hasReadable(node, left):
		return 0, nil
	}
	outdated := r.isCleared(ctx, node, renewedAt)
	if outdated {
		r.cfg.Logger.Warn("valkey has returned to an older state; deleting the unfinished copies of a node that had no work left", "holder", node)
	}
	err = r.eachPage(ctx, node, func(page []Copy) error {
		args := []string{node}
		for _, c := range page {
			owner, err := r.newOwner(ctx, c.Job, node)
			if err != nil {
				return err
			}
			if outdated && !c.Finished() {
				owner = ""
			}
			args = append(args, c.Job.ID.String(), owner, "0")
		}
		n, err := r.count(ctx, r.scripts.move, args...)
		if n < 0 {
			return IsRunning(node)
		}
		moved += n
		return err
	})
	if moved > 0 {
		r.cfg.Logger.Warn("took over the jobs of a node whose lease has lapsed", "holder", node, "jobs", moved)
	}
	return moved, err
}

// newOwner returns the best-ranked member for a job's tenant that has a live lease. A member without replication has none.
func (r *Valkey) newOwner(ctx context.Context, j *job.Job, skip ...string) (string, error) {
	v := r.lease.view.Load()
	for r.node.Owner != nil {
		id, err := r.node.Owner(ctx, j, skip)
		switch {
		case errors.Is(err, cluster.ErrNobody):
			return r.cfg.NodeID, nil
		case err != nil || r.live(v, id):
			return id, err
		}
		skip = append(skip, id)
	}
	return r.cfg.NodeID, nil
}

// IsRunning returns the fault of a takeover of a running node.
func IsRunning(node string) error {
	return fault.New(fault.Conflict, "node %q is running; stop it before you take over its jobs", node)
}

// TakeOver waits for a few renewals, to see that the node is gone. It always takes all jobs.
func (g valkeyGroup) TakeOver(ctx context.Context, node string, _ bool) (moved int, err error) {
	r := g.r
	if err := r.renew(ctx); err != nil {
		return 0, fault.Wrap(fault.Unavailable, err, "valkey is unavailable")
	}
	v := r.lease.view.Load()
	renewedAt, ok := v.renewedAt[node]
	if !ok {
		return 0, fault.New(fault.NotFound, "valkey has no copies of node %q", node)
	}
	if node == r.cfg.NodeID {
		return 0, IsRunning(node)
	}
	ctxtime.Sleep(ctx, time.Duration(max(renewedAt, v.since)+r.staleAfter()-v.Now)*time.Millisecond)
	if r.vouch(ctx, node) {
		return 0, IsRunning(node)
	}
	if moved, err = r.takeOver(ctx, node, renewedAt, 0); err == nil {
		// Valkey forgets a node only if it has no copy left. The next automatic takeover may be a minute away.
		_, err = r.count(ctx, r.scripts.revoke, node, strconv.FormatInt(renewedAt, 10), "0")
	}
	if err != nil && !fault.Is(err, fault.Conflict) {
		err = fault.Wrap(fault.Unavailable, err, "the takeover did not finish")
	}
	return moved, err
}
