package inheritance

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/recovery"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/duplicates"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	retryInterval = 500 * time.Millisecond
	joinTimeout   = 5 * time.Second
)

// The reasons to keep holding a node's jobs.
var (
	errCloned    = errors.New("that node was seen running, so this store is a copy of its own")
	errListed    = errors.New("that node is still in the member list")
	errNoWitness = errors.New("neither a peer nor Valkey shows that it is gone")
)

// Config configures an Heir.
type Config struct {
	Self   Node
	Store  Store
	Census *census.Table
	// Cluster, Announce and Duplicates are nil without a cluster, and Copies without replication.
	Cluster    *membership.Cluster
	Announce   func(ctx context.Context, jobs []store.Handed)
	Duplicates *duplicates.Service
	Copies     *replication.Replicator
	InValkey   bool // where the copies are
	// NeedsPeer means that a member list without peers proves nothing, because this node may be cut off.
	NeedsPeer bool
	Taker     *handoff.Taker
	// Recovery decides what becomes of a job whose attempt was interrupted.
	Recovery recovery.Policy
	// Interrupted gets the adopted jobs whose attempt was in flight.
	Interrupted recovery.Reporter
	Logger      *slog.Logger
}

// Heir holds the jobs of the store's former nodes until it may adopt them. It is safe for concurrent use.
type Heir struct {
	Config
	former   []Node // as of Open
	held     atomic.Int64
	isCopy   atomic.Bool                  // a former node was seen running, or an operator has dropped the jobs
	reserved atomic.Pointer[reservations] // nil if there are none
	warning  ratelog.Limiter

	sem      chan struct{} // a one-slot semaphore that guards the fields below and the held jobs
	identity identity
	unsaved  bool // the store lacks identity
}

// Held returns the number of held jobs and webhooks.
func (h *Heir) Held() int { return int(h.held.Load()) }

// Run stores the node's ID, and adopts the jobs of each former node once it is gone. It returns when that is done or ctx ends.
func (h *Heir) Run(ctx context.Context) error {
	for range ctxtime.Rounds(ctx, retryInterval) {
		if h.review(ctx) {
			h.clearFormer(ctx)
			break
		}
	}
	return nil
}

// clearFormer records that this node has all that the store's former nodes had. A copy of a store proves nothing about the original.
func (h *Heir) clearFormer(ctx context.Context) {
	for _, n := range h.former {
		if h.Cluster != nil {
			h.Census.Await(ctx)
		}
		if e, _ := h.Census.Find(n.ID); !h.isCopy.Load() && !n.Cloned && n.ID != h.Self.ID && !h.responds(ctx, n) && ctx.Err() == nil {
			h.Census.Record(census.Released, e.Region, e.ID)
			h.Census.Flush(ctx)
		}
	}
}

// review makes one try, and reports whether nothing is left to do.
func (h *Heir) review(ctx context.Context) (done bool) {
	h.sem <- struct{}{}
	defer func() { <-h.sem }()
	before := h.identity
	h.identity = identity{Self: h.Self}
	for _, n := range before.Former {
		if h.Held() == 0 {
			break
		}
		err := h.checkGone(ctx, n)
		if err == nil {
			err = h.release(ctx, n, true)
		}
		if err == nil {
			continue
		}
		if n.Cloned = errors.Is(err, errCloned); n.Cloned {
			h.isCopy.Store(true)
		}
		h.identity.Former = append(h.identity.Former, n)
		if _, due := h.warning.Allow(time.Minute); due {
			h.Logger.Warn("holding the jobs of the store's former node; send this node POST /cluster/held/adopt to run them, "+
				"or POST /cluster/held/drop to delete them", "former_node", n.ID, "jobs", h.Held(), "reason", err)
		}
	}
	if !slices.ContainsFunc(h.identity.Former, func(n Node) bool { return !n.Cloned }) {
		h.reserved.Store(nil)
	}
	h.unsaved = h.unsaved || before.Self != h.Self || !slices.Equal(before.Former, h.identity.Former)
	if h.unsaved {
		h.unsaved = h.save(ctx) != nil
	}
	return !h.unsaved && len(h.identity.Former) == 0
}

// checkGone returns nil if a former node no longer runs. With replication, it has then taken over that node's copies.
func (h *Heir) checkGone(ctx context.Context, n Node) error {
	switch {
	case n.Cloned:
		return errCloned
	case n.ID == h.Self.ID:
		return nil
	}
	evidence := errNoWitness
	if h.Cluster != nil {
		evidence = h.askCluster(ctx, n)
	}
	// A lease in Valkey shows whether the node runs. A holder may have no record of it.
	if h.Copies == nil || errors.Is(evidence, errCloned) || (evidence != nil && !h.InValkey) {
		return evidence
	}
	switch _, err := h.Copies.Group().TakeOver(ctx, n.ID, true); {
	case fault.Is(err, fault.Conflict):
		return errCloned
	case fault.Is(err, fault.NotFound):
		return nil
	default:
		return err
	}
}

// askCluster is checkGone without Valkey. It also tries the node's last address, because a clone may be in another region.
func (h *Heir) askCluster(ctx context.Context, n Node) error {
	joining, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	h.Cluster.AwaitMembers(joining)
	joined, members := joining.Err() == nil, h.Cluster.Members()
	listed := slices.IndexFunc(members, func(m cluster.Member) bool { return m.ID == n.ID })
	if listed >= 0 {
		n.Address = members[listed].Address
	}
	switch {
	case h.responds(ctx, n):
		return errCloned
	case listed >= 0 && members[listed].State != cluster.Offline:
		return errListed
	case !joined, h.NeedsPeer && len(members) == 1:
		return errNoWitness
	}
	return nil
}

func (h *Heir) responds(ctx context.Context, n Node) bool {
	if n.Address == "" || n.Address == h.Self.Address {
		return false
	}
	responds, _ := h.Census.Probe(ctx, n.ID, n.Address)
	return responds
}

// CheckAbsent returns a fault if a job is held.
func (h *Heir) CheckAbsent(ctx context.Context, id job.ID) error {
	for _, n := range h.former {
		if pairs, err := h.Store.ReadPairs(ctx, n.key(id), append(n.key(id), 0), 1); err != nil || len(pairs) > 0 {
			detail := "job " + id.String() + " of node " + n.ID + " is held until node " + h.Self.ID + " adopts it"
			return &fault.Error{Kind: fault.Unavailable, Detail: detail, RetryAfter: time.Second, Err: err}
		}
	}
	return nil
}
