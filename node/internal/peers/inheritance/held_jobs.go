// Package inheritance handles a store that a node opens under a new ID. The store is either the volume of a node that is gone, whose
// jobs must run, or a clone of one that still runs them.
//
// Before recovery, the node therefore moves all unfinished work out of the job store and into key-value pairs. No queue, deadline,
// lookup, order key, handoff or copy can see it there. The node later adopts the held work as it would a handoff, or drops it.
//
// The first of these cases that applies decides. With replication, the node first waits up to 3 s for another
// heartbeat of the former node.
//
//  1. Neither node is in a cluster, and replication is off. The jobs run at once, so that a single container may
//     change its host name, which is its default ID.
//  2. The former node responds, or sends another heartbeat. The jobs stay held until an operator adopts or drops them.
//  3. With replication, its heartbeats have stopped. The jobs run, from their copies where those exist, because a copy
//     may be newer than the store.
//  4. It had peers, and this node finds none. The jobs stay held until a peer or Valkey shows that it is gone.
//  5. The member list no longer has it. The jobs run, except for those that a peer has too, and may have run or
//     cancelled.
package inheritance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/cborcodec"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	identityKey = "node"
	// heldPeer is the peer to which held work is offered, because the store deletes only offered jobs.
	heldPeer  = "(held)"
	pageJobs  = 256
	pageBytes = 4 << 20
	// writeTimeout ends a write that waits for space on a full disk.
	writeTimeout = 30 * time.Second
)

// Store is a store that can hold jobs. Both built-in stores implement it.
type Store interface {
	store.Store
	store.KeyValues
	handoff.Importer
	Disown(ctx context.Context, peer string, work []store.Handed) error
	SetReplicationState(ctx context.Context, state string) error
}

// Node is a node that has used a store.
type Node struct {
	ID      string `json:"id"`
	Address string `json:"address,omitempty"` // empty outside a cluster
	// Cloned is set once the node was seen running. The held jobs go out of date from then on, so only an operator may adopt them.
	Cloned bool `json:"cloned,omitempty"`
}

// prefix starts the keys of the node's held jobs. An ID has no comma.
func (n Node) prefix() string { return "held/" + n.ID + "," }

func (n Node) key(id job.ID) []byte { return []byte(n.prefix() + id.String()) }

// identity is the stored list of a store's nodes.
type identity struct {
	Self Node `json:"self"`
	// Former lists the nodes whose jobs are held.
	Former []Node `json:"former,omitempty"`
	// Moving is set while the jobs of Self are being moved.
	Moving bool `json:"moving,omitempty"`
}

// Open holds the store's unfinished work if it belongs to another node. Call it before replication starts and the queues are recovered.
func Open(ctx context.Context, c Config) (*Heir, error) {
	h := &Heir{Config: c, sem: make(chan struct{}, 1)}
	pairs, err := c.Store.ReadPairs(ctx, []byte(identityKey), []byte(identityKey+"\x00"), 1)
	if len(pairs) > 0 {
		err = json.Unmarshal(pairs[0].Value, &h.identity)
	}
	if err != nil {
		return nil, fmt.Errorf("read the store's node ID: %w", err)
	}
	old := h.identity.Self
	alone := old.Address == "" && c.Cluster == nil && c.Copies == nil
	renamed := old.ID != "" && old.ID != c.Self.ID
	if h.identity.Moving || renamed && !alone {
		if err := h.hold(ctx, old); err != nil {
			return nil, fmt.Errorf("the store belongs to node %q, and its jobs cannot be set aside for node %q: %w", old.ID, c.Self.ID, err)
		}
	}
	h.former = slices.Clone(h.identity.Former)
	for _, n := range h.former {
		for page, err := range h.pages(ctx, n) {
			if err == nil && !n.Cloned {
				err = h.reserve(ctx, page)
			}
			if err != nil {
				return nil, fmt.Errorf("read the held jobs of node %q: %w", n.ID, err)
			}
			h.held.Add(int64(len(page)))
		}
	}
	return h, nil
}

// hold moves all unfinished work to the pairs of a node. After a crash, the next process completes it.
func (h *Heir) hold(ctx context.Context, old Node) error {
	if !slices.ContainsFunc(h.identity.Former, func(n Node) bool { return n.ID == old.ID }) {
		h.identity.Former = append(h.identity.Former, old)
	}
	h.identity.Moving = true
	if err := h.save(ctx); err != nil {
		return err
	}
	// The checkpoints would make the node discard the copies of the jobs that leave its store here.
	if err := h.Store.SetReplicationState(ctx, ""); err != nil {
		return err
	}
	if err := errors.Join(h.holdOffered(ctx, old), h.holdUnoffered(ctx, old)); err != nil {
		return err
	}
	h.identity.Self, h.identity.Moving = h.Self, false
	return h.save(ctx)
}

func (h *Heir) holdOffered(ctx context.Context, old Node) error {
	for o, err := range h.Store.Offers(ctx) {
		if err == nil {
			err = h.move(ctx, old, o.Peer, []store.Handed{o.Handed})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (h *Heir) holdUnoffered(ctx context.Context, old Node) error {
	var page []store.Handed
	bytes := 0
	for id, err := range h.Store.Left(ctx) {
		var work store.Handed
		if err == nil {
			work, err = h.read(ctx, id)
		}
		switch {
		case store.MovedOn(err), err == nil && work.Job.EndsWithClient(): // a restart cancels it
			continue
		case err != nil:
			return err
		}
		page = append(page, work)
		bytes += len(work.Job.Request.Body) + len(work.Payload)
		if len(page) == pageJobs || bytes >= pageBytes {
			if err := h.move(ctx, old, heldPeer, page); err != nil {
				return err
			}
			page, bytes = nil, 0
		}
	}
	return h.move(ctx, old, heldPeer, page)
}

func (h *Heir) read(ctx context.Context, id job.ID) (work store.Handed, err error) {
	s, err := h.Store.Get(ctx, id)
	if err != nil {
		return work, err
	}
	work = store.NewHanded(s, nil)
	if result := s.State.Result; result != nil && result.Truncated {
		work.Payload, err = h.Store.Payload(ctx, id)
	}
	return work, err
}

// move writes work to pairs, and then deletes it from the job store. It leaves no tombstones, which would make this node
// confirm a later handoff of the same jobs without storing them.
func (h *Heir) move(ctx context.Context, old Node, peer string, work []store.Handed) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	var pairs []store.Pair
	for i, w := range work {
		pairs = append(pairs, store.Pair{Key: old.key(w.Job.ID), Value: cborcodec.Encode(w)})
		if w.State.Phase().Ended() || !w.State.Open() {
			continue
		}
		err := h.Store.Join(ctx, w.Job.ID) // a job with an open attempt cannot be offered
		if err == nil {
			work[i], err = h.read(ctx, w.Job.ID)
		}
		if err != nil && !errors.Is(err, store.ErrStale) {
			return err
		}
	}
	if err := h.Store.WritePairs(ctx, pairs); err != nil {
		return err
	}
	if _, err := h.Store.Offer(ctx, peer, work); err != nil {
		return err
	}
	return h.Store.Disown(ctx, peer, work)
}

// pages iterates over the held jobs of a node, oldest first. The pages start small, because a job may be large.
func (h *Heir) pages(ctx context.Context, of Node) iter.Seq2[[]store.Pair, error] {
	return func(yield func([]store.Pair, error) bool) {
		for from, limit := []byte(of.prefix()), 1; ; {
			page, err := h.Store.ReadPairs(ctx, from, []byte(of.prefix()+"\xff"), limit)
			if err == nil && len(page) == 0 {
				return
			}
			largest := 1
			for _, pair := range page {
				from, largest = append(slices.Clone(pair.Key), 0), max(largest, len(pair.Value))
			}
			limit = min(2*limit, pageJobs, 1+pageBytes/largest)
			if !yield(page, err) || err != nil {
				return
			}
		}
	}
}

func (h *Heir) save(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	text, _ := json.Marshal(h.identity) // every field can be encoded
	return h.Store.WritePairs(ctx, []store.Pair{{Key: []byte(identityKey), Value: text}})
}
