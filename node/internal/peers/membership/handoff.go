package membership

import (
	"context"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/agenda"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// HandoffConfig configures a Handoff.
type HandoffConfig struct {
	Store  store.Store
	Queues handoff.Lines
	Holds  *handoff.Holds
	// Mover chooses the work that leaves a serving node, and Scheduler locks it.
	Mover     *reach.Mover
	Scheduler *agenda.Agenda
	// Rebalance returns work to its owners until its context ends.
	Rebalance func(context.Context, MoveFunc)
	// Backlog returns the number of unfinished jobs and pending webhooks.
	Backlog func() int
	// Admit returns an error if the node lacks the memory or disk space for so many bytes of new work.
	Admit func(bytes int64) error
	// Announce is called with a peer's jobs before they are stored.
	Announce func(ctx context.Context, jobs []store.Handed)
	// Finished has the finished jobs of Store.
	Finished *FinishedJobs
	// LeaveKeys is keylookup.Service.Leave.
	LeaveKeys func(ctx context.Context, keys []uint64)
}

// FinishedJobStore is a store that can export and import finished jobs. With other stores, only unfinished work is handed off.
type FinishedJobStore interface {
	Finished(ctx context.Context) iter.Seq2[store.Handed, error]
	handoff.Importer
}

// Handoff sends this node's work to the next owners at shutdown, and receives the work of other nodes.
type Handoff struct {
	sender    *handoff.Giver
	receiver  *handoff.Taker
	moves     moves
	rebalance func(context.Context, MoveFunc)
	logger    *slog.Logger

	doubts     chan struct{} // signalled when a move has left jobs in doubt
	stopResume chan struct{} // signalled by Drain
	resumed    chan struct{} // closed when Resume has returned

	finished  *FinishedJobs
	announce  func(context.Context, []store.Handed)
	leaveKeys func(context.Context, []uint64)
	// announced holds the keys that the peers have from leaveKeys, sorted. announcing guards it.
	announced  []uint64
	announcing sync.Mutex
	// finishedLeft counts the finished jobs that the last Drain has not copied.
	finishedLeft atomic.Int64
	copiedAll    atomic.Bool
}

// NewHandoff returns the Handoff of a cluster member.
func (c *Cluster) NewHandoff(cfg HandoffConfig) (*Handoff, error) {
	metrics, peers := handoff.NewMetrics(c.cfg.Registerer), successors{c}
	send := handoff.GiverConfig{
		Store: Offers{Offerer: cfg.Store}, Unfinished: cfg.Store.Unfinished, Payload: cfg.Store.Payload,
		Lines: cfg.Queues, Backlog: cfg.Backlog, Release: cfg.Queues.Release, Holds: cfg.Holds,
		Peers: peers, Recipient: peers.copyRecipient, Transport: c.transport(), Unsent: outbound.Unsent,
		Sign: c.signer.Sign, Metrics: metrics, Logger: c.cfg.Logger,
	}
	receive := handoff.TakerConfig{
		Store: announcingAdopter{cfg.Store, cfg.Announce}, Lines: cfg.Queues, FromPeer: FromPeer, MaxBytes: c.cfg.MaxBodyBytes,
		Metrics: metrics, Logger: c.cfg.Logger, Room: func(bytes int64) error { return c.admitHandoff(cfg, bytes) }, Moved: cfg.Mover.Received,
	}
	h := &Handoff{rebalance: cfg.Rebalance, logger: c.cfg.Logger, stopResume: make(chan struct{}, 1), resumed: make(chan struct{})}
	h.moves, h.doubts = moves{Agenda: cfg.Scheduler, Jobs: cfg.Store, successors: peers, mover: cfg.Mover}, make(chan struct{}, 1)
	h.finished = cfg.Finished
	h.announce = cfg.Announce
	h.leaveKeys = cfg.LeaveKeys
	if s, ok := cfg.Store.(FinishedJobStore); ok {
		send.Finished = h.finished.Next
		send.Copied = h.finished.Confirm
		receive.Copies = announcingImporter{s, cfg.Announce}
	}
	var err error
	if h.sender, err = handoff.NewGiver(send); err != nil {
		return nil, err
	}
	if h.receiver, err = handoff.NewTaker(receive); err != nil {
		return nil, err
	}
	return h, nil
}

// admitHandoff returns an error if the node cannot accept a peer's work now. A node that cannot own tenants accepts none,
// because no requests for those keys would be routed to it. The peer then tries the next candidate.
func (c *Cluster) admitHandoff(cfg HandoffConfig, bytes int64) error {
	if c.cfg.Draining() {
		return fault.New(fault.Draining, "the node is draining")
	}
	if err := c.Ready(); err != nil {
		return err
	}
	return cfg.Admit(bytes)
}

// Routes returns the routes at which peers hand off their work.
func (h *Handoff) Routes() []mux.Route {
	return []mux.Route{
		{Pattern: handoff.Path, Access: mux.Peer, Handler: h.receiver},
		{Pattern: handoff.FinishedPath, Access: mux.Peer, Handler: h.receiver},
	}
}

// Taker returns the receiving side.
func (h *Handoff) Taker() *handoff.Taker { return h.receiver }

// HasPeers reports whether any other node could accept this node's work.
func (h *Handoff) HasPeers() bool { return h.sender.Peers.Anybody() }

// Resume moves work that peers own or alone can deliver, and completes unconfirmed handoffs. It returns when ctx ends or Drain is called.
// The node must call Resume exactly once, because Drain waits for it.
func (h *Handoff) Resume(ctx context.Context) error {
	defer close(h.resumed)
	var moving sync.WaitGroup
	defer moving.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-h.stopResume:
			cancel()
		case <-ctx.Done():
		}
	}()
	moving.Go(func() { h.moves.mover.Run(ctx, h.moveCutOff) })
	moving.Go(func() { h.rebalance(ctx, h.moveToOwners) })
	for {
		if err := h.sender.Resume(ctx); err != nil {
			return err
		}
		if !chans.Await(ctx, h.doubts) {
			return nil
		}
	}
}

// Drain hands the unfinished work to the next owners of its tenants, and then copies the finished jobs to them. Work that no
// peer accepts stays on disk. The caller closes settled once it has stopped waiting for attempts in flight. abort is
// handoff.GiverConfig.Abort. Drain returns at the latest when ctx ends. A later call hands off what has come about since.
func (h *Handoff) Drain(ctx context.Context, settled <-chan struct{}, abort func() bool) {
	chans.Notify(h.stopResume)
	<-h.resumed
	h.sender.Abort = abort
	began := time.Now()
	h.copiedAll.Store(false)
	report, err := h.sender.Drain(ctx, settled)
	jobs, keys, unread := h.announceLeft(ctx)
	h.finishedLeft.Store(int64(jobs))
	h.copiedAll.Store(h.sender.Finished != nil && jobs == 0 && unread == nil)
	if err != nil {
		h.logger.Error("handoff failed", "error", err)
	} else if unread != nil {
		h.finishedLeft.Store(max(int64(jobs), 1))
		h.logger.Warn("could not count all finished jobs that stay on disk", "error", unread)
	}
	h.logger.Info("work handed over", "handed", report.Handed, "left", report.Left, "in_doubt", report.Doubt,
		"finished_copied", report.Copied, "finished_left", jobs, "keys_left", keys, "took", time.Since(began).String())
}

// AnnounceKeys starts to send the peers the idempotency keys of the finished jobs, in case Drain cannot copy them all.
// The shutdown calls it first.
func (h *Handoff) AnnounceKeys(ctx context.Context) (wait func()) {
	done := chans.Go(func() { _, _, _ = h.announceLeft(ctx) }) // Drain reports an error
	return func() { <-done }
}

// announceGrace is how long announceLeft goes on after its context has ended.
const announceGrace = 400 * time.Millisecond

// announceLeft counts the finished jobs and idempotency keys that no peer has, and updates the peers' lists of those keys.
func (h *Handoff) announceLeft(work context.Context) (jobs, keys int, _ error) {
	if h.sender.Finished == nil {
		return 0, 0, nil
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(work))
	defer cancel()
	defer context.AfterFunc(work, func() { ctxtime.Sleep(ctx, announceGrace); cancel() })()
	h.announcing.Lock()
	defer h.announcing.Unlock()
	jobs, left, err := h.finished.Left(ctx)
	if keys = len(left); err != nil {
		return jobs, keys, err
	}
	fresh := slices.DeleteFunc(left, func(key uint64) bool { _, found := slices.BinarySearch(h.announced, key); return found })
	if len(fresh) > 0 || keys == 0 && len(h.announced) > 0 {
		h.leaveKeys(ctx, fresh)
	}
	if h.announced = append(h.announced, fresh...); keys == 0 {
		h.announced = nil
	}
	slices.Sort(h.announced)
	return jobs, keys, nil
}

// CopiedAll reports whether Drain has copied all finished jobs to peers.
func (h *Handoff) CopiedAll() bool { return h.copiedAll.Load() }

// FinishedLeft returns the number of finished jobs that Drain has not copied. h may be nil.
func (h *Handoff) FinishedLeft() int {
	if h == nil {
		return 0
	}
	return int(h.finishedLeft.Load())
}

// successors finds the nodes that receive this node's jobs. It implements handoff.Peers.
type successors struct{ cluster *Cluster }

// Owner returns the next owner of a job's tenant, skipping the members in tried.
func (s successors) Owner(ctx context.Context, j *job.Job, tried []string) (handoff.Peer, bool) {
	return asPeer(s.cluster.owners.Successor(ctx, s.cluster.routingKeyOf(j), tried))
}

// copyRecipient returns the node that gets the copy of a finished job. Unlike Owner, it leaves the assignments in Valkey
// unchanged: a peer that rejects copies may already have the tenant's unfinished work.
func (s successors) copyRecipient(ctx context.Context, j *job.Job, tried []string) (handoff.Peer, bool) {
	return asPeer(s.cluster.owners.Of(ctx, s.cluster.routingKeyOf(j), tried))
}

func asPeer(owner cluster.Owner, err error) (handoff.Peer, bool) {
	if err != nil || owner.Local {
		return handoff.Peer{}, false
	}
	return handoff.Peer{ID: owner.ID, Address: owner.Address}, true
}

// Anybody reports whether any other member can own tenants.
func (s successors) Anybody() bool { return s.cluster.owners.Others() }

// Member returns the member with the given ID.
func (s successors) Member(id string) (handoff.Peer, bool) {
	peer, ok := s.cluster.source.view.Roster().Member(id)
	return handoff.Peer{ID: peer.ID, Address: peer.Address}, ok
}
