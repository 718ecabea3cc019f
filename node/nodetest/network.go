package nodetest

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// Network simulates TCP between named machines. A test can cut links, add latency and crash machines. A Network must be created
// in the synctest bubble that uses it.
//
// One lock guards the network with all its machines and connections, so an event on a machine affects all its connections at once.
type Network struct {
	mu      sync.Mutex
	changed sync.Cond // wakes dials that wait for a link
	names   map[string]*Machine
	records map[string]dnsRecord
	addrs   map[netip.Addr]*Machine
	last    netip.Addr
	cut     map[link]bool
	paths   map[direction]Path
	conns   map[*conn]struct{} // both ends of every open connection
	tap     func(Traffic)
	// dialled counts connections and determines their source ports.
	dialled int
}

// link is a pair of machines, the one with the lower address first.
type link [2]*Machine

func linkOf(a, b *Machine) link {
	if b.addr.Less(a.addr) {
		a, b = b, a
	}
	return link{a, b}
}

// NewNetwork returns a network without machines.
func NewNetwork() *Network {
	n := &Network{
		names: make(map[string]*Machine), addrs: make(map[netip.Addr]*Machine), last: netip.MustParseAddr("20.0.0.0"),
		cut: make(map[link]bool), conns: make(map[*conn]struct{}), records: make(map[string]dnsRecord),
		paths: make(map[direction]Path),
	}
	n.changed.L = &n.mu
	return n
}

// Traffic describes data that a machine is about to send.
type Traffic struct {
	From, To string // the names of the machines
	Port     uint16 // where To listens
	Data     []byte // nil for the opening of a connection; valid only during the call
	// Answer is true if the sender is the server side of the connection.
	Answer bool
}

// Tap sets a hook that runs before anything is sent, on the sending goroutine. The hook takes effect before the bytes leave, so
// killing the sender in it keeps them from arriving. Tap(nil) removes the hook.
func (n *Network) Tap(f func(Traffic)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tap = f
}

// callTap runs the network's hook for traffic from p, unless p is frozen.
func (n *Network) callTap(p *Process, t Traffic) {
	n.mu.Lock()
	tap, lost := n.tap, p.frozen
	n.mu.Unlock()
	if t.From = p.machine.name; tap != nil && !lost {
		tap(t)
	}
}

// Machine returns the machine with the given name. For a new name it creates a machine with a public address.
func (n *Network) Machine(name string) *Machine {
	n.mu.Lock()
	defer n.mu.Unlock()
	if m := n.names[name]; m != nil {
		return m
	}
	n.last = n.last.Next()
	return n.add(name, n.last)
}

// MachineAt creates a machine with the given address. The name may be empty.
func (n *Network) MachineAt(name, addr string) *Machine {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.add(name, netip.MustParseAddr(addr))
}

func (n *Network) add(name string, addr netip.Addr) *Machine {
	m := &Machine{net: n, name: name, addr: addr, ports: make(map[uint16]*listener)}
	m.process = &Process{machine: m}
	n.addrs[addr] = m
	if name != "" {
		n.names[name] = m
	}
	return m
}

// Point makes name resolve to m from now on, like a DNS change. Existing connections are not affected.
func (n *Network) Point(name string, m *Machine) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.names[name] = m
}

// Cut partitions two machines without notifying either. Data sent meanwhile arrives after Heal, as TCP would retransmit it.
func (n *Network) Cut(a, b *Machine) { n.setCut(a, b, true) }

// Heal ends a Cut.
func (n *Network) Heal(a, b *Machine) { n.setCut(a, b, false) }

func (n *Network) setCut(a, b *Machine, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[linkOf(a, b)] = cut
	for c := range n.conns {
		c.deliver()
	}
	n.changed.Broadcast()
}

// Open returns the number of open connections.
func (n *Network) Open() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return (len(n.conns) + 1) / 2
}

// lookup finds a machine by name or address; n.mu is held.
func (n *Network) lookup(host string) (*Machine, error) {
	if addr, err := netip.ParseAddr(host); err == nil {
		if m := n.addrs[addr.Unmap()]; m != nil {
			return m, nil
		}
		return nil, syscall.EHOSTUNREACH
	}
	if m := n.names[strings.ToLower(strings.TrimSuffix(host, "."))]; m != nil {
		return m, nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
}

// Machine is a simulated host. Its methods are safe for concurrent use.
type Machine struct {
	net  *Network
	name string
	addr netip.Addr

	// Guarded by the network's lock.
	ports   map[uint16]*listener
	process *Process // the machine's current process
	dialErr error
}

// FailDials makes the machine's new outgoing connections fail with err, until it is called with nil.
func (m *Machine) FailDials(err error) {
	m.net.mu.Lock()
	defer m.net.mu.Unlock()
	m.dialErr = err
}

// Name returns the name with which the machine was created.
func (m *Machine) Name() string { return m.name }

// Process returns the machine's current process.
func (m *Machine) Process() *Process {
	m.net.mu.Lock()
	defer m.net.mu.Unlock()
	return m.process
}

// Process is a process on a machine, as seen by the network. Its Listen and Dial methods fit node.Deps.
type Process struct {
	machine *Machine
	frozen  bool // it can neither send nor receive
	gone    bool // it has ended and its connections are closed

	suspended bool // its reads, writes and dials block, but its machine still accepts connections and data
}

// Addr returns the machine's IP address.
func (m *Machine) Addr() netip.Addr { return m.addr }

// Listen opens a port. It ignores the host part of address.
func (p *Process) Listen(_ context.Context, network, address string) (net.Listener, error) {
	m := p.machine
	m.net.mu.Lock()
	defer m.net.mu.Unlock()
	_, port, err := splitPort(address)
	if err == nil && p.gone {
		err = net.ErrClosed
	}
	if err == nil && m.ports[port] != nil {
		err = syscall.EADDRINUSE
	}
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Err: err}
	}
	l := &listener{process: p, addr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(m.addr, port)), port: port}
	l.waiting.L = &m.net.mu
	m.ports[port] = l
	return l, nil
}

// Dial connects to a port of a machine, given by name or address. While the link is cut, or if p has been killed, it blocks until
// ctx ends.
func (p *Process) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := p.dial(ctx, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return c, nil
}

func (p *Process) dial(ctx context.Context, address string) (net.Conn, error) {
	host, port, err := splitPort(address)
	if err != nil {
		return nil, err
	}
	n := p.machine.net
	n.callTap(p, Traffic{To: host, Port: port})
	p.awaitHandshake(ctx, host)
	stop := context.AfterFunc(ctx, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.changed.Broadcast()
	})
	defer stop()

	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		if err := cmp.Or(ctx.Err(), p.machine.dialErr); err != nil {
			return nil, err
		}
		to, err := n.lookup(host)
		if err != nil {
			return nil, err
		}
		switch path := n.paths[direction{p.machine, to}]; {
		case p.frozen || p.suspended:
		case path.Unreachable:
			return nil, syscall.ENETUNREACH
		case path.Refused:
			return nil, syscall.ECONNREFUSED
		case !path.Cut && !to.process.frozen && !n.cut[linkOf(p.machine, to)]:
			return p.connect(to, port)
		}
		n.changed.Wait()
	}
}

func (p *Process) connect(to *Machine, port uint16) (net.Conn, error) {
	l := to.ports[port]
	if l == nil {
		return nil, syscall.ECONNREFUSED
	}
	near, far := p.machine.net.pair(p, l)
	l.accepted = append(l.accepted, far)
	l.waiting.Signal()
	return near, nil
}

func splitPort(address string) (host string, port uint16, err error) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, err
	}
	n, err := strconv.ParseUint(text, 10, 16)
	return host, uint16(n), err
}

// freeze silently stops all traffic to and from the process. Anything that it sends afterwards is lost.
func (p *Process) freeze() {
	n := p.machine.net
	n.mu.Lock()
	defer n.mu.Unlock()
	p.frozen = true
}

// end terminates a frozen process and gives its machine a new one. The process's connections are closed, as the kernel would do. In
// a power cut, the whole machine goes down until boot, and remote hosts notice only when they send something after that.
func (p *Process) end(by Death) {
	m := p.machine
	m.net.mu.Lock()
	defer m.net.mu.Unlock()
	p.gone = true
	for port, l := range m.ports {
		delete(m.ports, port)
		l.shut()
	}
	for c := range m.net.conns {
		if c.process == p {
			c.abandon(by)
		}
	}
	m.process = &Process{machine: m, frozen: by.silent()}
	m.net.changed.Broadcast()
}

// boot turns a machine on, if it is off.
func (m *Machine) boot() {
	m.net.mu.Lock()
	defer m.net.mu.Unlock()
	m.process.frozen = false
	m.net.changed.Broadcast()
}

// listener is an open port.
type listener struct {
	process *Process
	addr    net.Addr
	port    uint16

	// Guarded by the network's lock.
	waiting  sync.Cond // wakes Accept
	accepted []*conn
	closed   bool
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	n := l.process.machine.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for len(l.accepted) == 0 && !l.closed {
		l.waiting.Wait()
	}
	if l.closed {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.addr, Err: net.ErrClosed}
	}
	c := l.accepted[0]
	l.accepted = l.accepted[1:]
	return c, nil
}

// Close frees the port and resets the connections that were not accepted.
func (l *listener) Close() error {
	n := l.process.machine.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if l.closed {
		return nil
	}
	delete(l.process.machine.ports, l.port)
	for _, c := range l.accepted {
		c.reset()
	}
	l.shut()
	return nil
}

func (l *listener) shut() {
	l.closed, l.accepted = true, nil
	l.waiting.Broadcast()
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.addr }
