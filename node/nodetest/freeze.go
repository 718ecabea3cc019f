package nodetest

// Freeze makes the running node look suspended, as by SIGSTOP, until Thaw or Kill. Its machine accepts connections and data, but the
// process reads, sends and gossips nothing. Unlike those of a real suspended process, its timers still fire and its disk still works.
func (n *Node) Freeze() {
	n.Machine.Process().setSuspended(true)
	n.fleet.Gossip.Isolate(n.Machine.addr)
}

// Thaw ends a Freeze. The node then reads what was sent to it meanwhile.
func (n *Node) Thaw() { n.thaw(n.Machine.Process()) }

func (n *Node) thaw(p *Process) {
	if p.setSuspended(false) {
		n.fleet.Gossip.Rejoin(n.Machine.addr)
	}
}

func (p *Process) setSuspended(suspended bool) (changed bool) {
	n := p.machine.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if p.suspended == suspended {
		return false
	}
	p.suspended = suspended
	for c := range n.conns {
		if c.process == p || c.peer.process == p {
			c.deliver()
			c.cond.Broadcast()
		}
	}
	n.changed.Broadcast()
	return true
}
