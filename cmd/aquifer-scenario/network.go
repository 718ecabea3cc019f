package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/Shopify/toxiproxy/v2/stream"
)

// network holds a link for each ordered pair of endpoints.
type network struct {
	// mu guards links.
	mu    sync.Mutex
	links map[[2]endpoint]*link
}

func newNetwork() *network { return &network{links: make(map[[2]endpoint]*link)} }

func (n *network) link(from, to endpoint) *link {
	n.mu.Lock()
	defer n.mu.Unlock()
	l, ok := n.links[[2]endpoint{from, to}]
	if !ok {
		l = newLink(from, to)
		n.links[[2]endpoint{from, to}] = l
	}
	return l
}

// drop discards all data from one endpoint to the other, both requests and responses. Connections stay open and new ones succeed, so
// the fault looks like a hung process.
func (n *network) drop(from, to endpoint) error {
	if err := n.dropCalls(from, to); err != nil {
		return err
	}
	return n.link(to, from).toxic(stream.Downstream, "timeout", `{"timeout":0}`)
}

// dropCalls is like drop, but the connections that the second endpoint opens keep working.
func (n *network) dropCalls(from, to endpoint) error {
	there := n.link(from, to)
	there.mu.Lock()
	there.drop = true
	there.mu.Unlock()
	return there.toxic(stream.Upstream, "timeout", `{"timeout":0}`)
}

// slow delays all data from one endpoint to the other.
func (n *network) slow(from, to endpoint, by time.Duration) error {
	there := n.link(from, to)
	there.mu.Lock()
	there.delay = by
	there.mu.Unlock()
	return n.both(from, to, "latency", fmt.Sprintf(`{"latency":%d}`, by.Milliseconds()))
}

// both adds a toxic to all data from one endpoint to the other, whichever side opened the connection.
func (n *network) both(from, to endpoint, kind, attributes string) error {
	if err := n.link(from, to).toxic(stream.Upstream, kind, attributes); err != nil {
		return err
	}
	return n.link(to, from).toxic(stream.Downstream, kind, attributes)
}

// lose drops a fraction of the packets, 0 to 1, between every pair of the given endpoints.
func (n *network) lose(among []endpoint, part float64) {
	for _, from := range among {
		for _, to := range among {
			l := n.link(from, to)
			l.mu.Lock()
			l.loss = part
			l.mu.Unlock()
		}
	}
}

// heal removes all faults.
func (n *network) heal(ctx context.Context) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range n.links {
		l.heal(ctx)
	}
}
