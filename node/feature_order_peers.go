package node

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/keyorder"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// addOrderPeers extends order keys to the node's cluster and its copies in Valkey.
func (p *parts) addOrderPeers() error {
	alone := p.keys == nil && p.replicator == nil
	if p.order == nil || alone {
		return nil
	}
	p.order.Peers = keyorder.Gate{Members: p.keys, Ready: p.cluster.Settled, Order: p.order, Copies: p.replicator}
	if p.keys == nil {
		return nil
	}
	p.keys.Ordered, p.keys.Changes = p.order.Part, p.order.Changes
	if p.replicator != nil {
		p.keys.Copies = p.replicator
	}
	p.register(feature{name: "order key lookup", stop: p.retireOrderKeys})
	return nil
}

// retireOrderKeys lets the peers go on without this node, unless it keeps an ordered job or cannot read its store.
func (p *parts) retireOrderKeys(deadline time.Time) error {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	for range p.order.Store.AllOrdered(ctx) { //nolint:errcheck // an error counts like a job
		return nil
	}
	p.keys.Retire(ctx)
	return nil
}

// jobsLeft is called for jobs that have gone to another node.
func (p *parts) jobsLeft(work []store.Handed) {
	for _, h := range work {
		if p.isOrdered(h.Job) {
			p.order.Changed(h.Job)
		}
	}
}
