package fleets

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const clientMachine = "client.test"

// One-way latencies.
const (
	localLatency  = 250 * time.Microsecond
	regionLatency = 30 * time.Millisecond
	slowLatency   = 100 * time.Millisecond
)

// setPaths sets the paths of the connections that a node and its clients open. The caller holds w.mu.
func (w *world) setPaths(m *member) {
	network, uplink := w.fleet.Net, w.uplink(m)
	network.SetPath(network.Machine(clientMachine), m.Machine, uplink)
	network.SetPath(m.Machine, valkeyMachine(network, w.valkeyRegion(m)), w.valkeyPath(m))
	w.fleet.Gossip.Delay(m.Machine.Addr(), uplink.Latency)
	uplink.Unreachable = w.has(m.Name, egress)
	for backend := range w.backends {
		network.SetPath(m.Machine, backend, uplink)
	}
	for _, peer := range w.members {
		if peer == m {
			continue
		}
		path := w.peerPath(m, peer)
		network.SetPath(m.Machine, peer.Machine, path)
		if path.Cut {
			w.fleet.Gossip.Cut(m.Machine.Addr(), peer.Machine.Addr())
		}
	}
}

// uplink returns what all paths of a node have in common.
func (w *world) uplink(m *member) nodetest.Path {
	path := nodetest.Path{Latency: localLatency, Cut: w.has(m.Name, unplug)}
	if w.has(m.Name, slow) {
		path.Latency += slowLatency
	}
	return path
}

func (w *world) peerPath(client, server *member) nodetest.Path {
	path := nodetest.Path{
		Latency: max(w.uplink(client).Latency, w.uplink(server).Latency),
		Cut:     w.has(client.Name, unplug, isolate) || w.has(server.Name, unplug, isolate, oneWay),
	}
	if client.region() != server.region() {
		path.Latency += regionLatency
		path.Cut = path.Cut || w.has(client.Name, sever, cutOff) || w.has(server.Name, sever, cutOff)
		if w.departure() != nil && !oneOf(w.refuge(), client.region(), server.region()) {
			path.Latency += regionLatency
		}
	}
	return path
}

func (w *world) valkeyPath(m *member) nodetest.Path {
	path := w.uplink(m)
	path.Cut = path.Cut || w.has(m.Name, isolate, valkeyCut)
	if (w.provider == "gossip" || w.failover) && m.region() != w.regions[0] { // Valkey is far away, as in the recipe for Fly.io
		path.Latency += regionLatency
		path.Cut = path.Cut || w.has(m.Name, sever, cutOff)
	}
	return path
}

// resetConnections ends the connections that others still have to a machine that lost power, as TCP keep-alive would.
func (w *world) resetConnections(m *member) {
	network, reset := w.fleet.Net, nodetest.Path{Unreachable: true}
	network.SetPath(network.Machine(clientMachine), m.Machine, reset)
	for backend := range w.backends {
		network.SetPath(m.Machine, backend, reset)
	}
	for _, peer := range w.members {
		if peer != m {
			network.SetPath(peer.Machine, m.Machine, reset)
			network.SetPath(m.Machine, peer.Machine, reset)
		}
	}
	w.applyFaults()
}
