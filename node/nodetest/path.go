package nodetest

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// Path is the state of the connections that one machine opens to another. The zero Path is healthy and has no latency.
type Path struct {
	// Latency delays data in each direction. A dial takes twice as long.
	Latency time.Duration
	// Cut blocks dials and holds back data, like Network.Cut.
	Cut bool
	// Unreachable resets the open connections, and fails dials with ENETUNREACH.
	Unreachable bool
	// Refused is Unreachable with ECONNREFUSED, like a firewall that rejects.
	Refused bool
}

type direction struct{ client, server *Machine }

// SetPath changes the open and future connections from client to server. It affects neither those that server opens nor gossip.
func (n *Network) SetPath(client, server *Machine, path Path) {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := direction{client, server}
	if n.paths[d] == path {
		return
	}
	n.paths[d] = path
	for c := range n.conns {
		if c.direction() == d {
			c.rst = c.rst || path.Unreachable || path.Refused
			c.deliver()
		}
	}
	n.changed.Broadcast()
}

func (c *conn) direction() direction {
	if c.isServer {
		return direction{c.peer.process.machine, c.process.machine}
	}
	return direction{c.process.machine, c.peer.process.machine}
}

// awaitHandshake waits for one round trip to host.
func (p *Process) awaitHandshake(ctx context.Context, host string) {
	n := p.machine.net
	n.mu.Lock()
	to, _ := n.lookup(host) // the dial reports an unknown host
	latency := n.paths[direction{p.machine, to}].Latency
	n.mu.Unlock()
	if latency > 0 {
		ctxtime.Sleep(ctx, 2*latency)
	}
}

// segment is data and signals that arrive together.
type segment struct {
	due      time.Time
	bytes    int
	fin, rst bool
}

// deliverAfter schedules the arrival of all that is in transit and not yet scheduled. The caller holds the network's lock.
func (c *conn) deliverAfter(latency time.Duration) {
	bytes := len(c.in) - c.arrived
	for _, s := range c.delayed {
		bytes -= s.bytes
	}
	c.delayed = append(c.delayed, segment{due: time.Now().Add(latency), bytes: max(bytes, 0), fin: c.fin, rst: c.rst})
	if len(c.delayed) == 1 {
		time.AfterFunc(latency, c.arrive)
	}
}

// arrive delivers the segments that are due, in order. Data that came before a reset stays readable, as on Linux.
func (c *conn) arrive() {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for ; len(c.delayed) > 0; c.delayed = c.delayed[1:] {
		s := c.delayed[0]
		if wait := time.Until(s.due); wait > 0 {
			time.AfterFunc(wait, c.arrive)
			break
		}
		c.arrived, c.finArrived, c.rstArrived = min(c.arrived+s.bytes, len(c.in)), s.fin, s.rst
	}
	if c.rstArrived {
		c.forgetReset()
	}
	c.cond.Broadcast()
}
