// Package reach finds the targets to which this node cannot connect while its peers can, and moves their work to those peers.
//
// A failed or slow dial, or unacknowledged data, makes an address suspect. The node then asks some peers to connect to it, and tries
// again itself. It is cut off from the address only if it fails after a peer has succeeded. In the other order, a target that
// restarts between the two would look like a fault of this node. A check opens a TCP connection and sends nothing.
// Only on Linux does a node notice that the network drops the packets of a connection that is already open.
//
// This work stays on the node:
//
//   - Work for a loopback address or a Unix socket, which is a different server on each node.
//   - Work for a target that this node has paused or blocks, because a peer would bypass that rule.
//   - Work that has already moved, which could otherwise move back and forth.
//   - Delayed work, until it is due.
//   - The requests of a batch, large uploads, /websocket sessions, and work for an http URL behind an outbound proxy.
//
// A job whose last attempt failed only because its node was cut off gets another attempt, even with max_retries 0. If a node
// reaches neither peers nor targets, each retry waits up to two minutes for its network to return, so that a short outage fails no
// job.
package reach

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/network/hostname"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// slowDial is how long a dial may take before its address is suspect.
	slowDial = 400 * time.Millisecond
	// scanInterval is the time between two searches for stalled connections, and for work to move.
	scanInterval = 250 * time.Millisecond
	// checkInterval is the pause between two checks of an address.
	checkInterval = time.Second
	// cutOffTTL is how long the checks of a cut-off address outlast its use. By then, TCP keep-alive has closed the idle
	// connections that a cut has left.
	cutOffTTL = time.Minute
	// maxSuspects bounds the checks, because clients choose the addresses.
	maxSuspects = 256
)

// Config configures a Monitor.
type Config struct {
	Egress *egress.Client
	Peers  exchange.Peers
	// Stalled is egress.Client.Stalled, which allows only one caller. It may be nil.
	Stalled func() []string
	// Asks reports whether the peers are asked about a host:port. With nil, they always are.
	Asks func(ctx context.Context, address string) bool
	// Members returns the URLs of a pool's members.
	Members func(pool string) []string
	// Paused reports whether an operator has paused a host or a pool.
	Paused func(host string) bool
	// Available reports whether this node accepts the work of its peers.
	Available func() bool
	Logger    *slog.Logger
}

// Monitor checks the suspect addresses, and serves the checks of peers at Path. It is safe for concurrent use.
type Monitor struct {
	// Config may be set until Run, because the egress client needs the Monitor first.
	Config
	late     lateDials
	added    chan *suspect
	cutOff   atomic.Int64 // the suspects that have peers
	cutOffAt atomic.Int64 // when the latest of them was found, in Unix ms

	mu       sync.Mutex // guards suspects and their marked fields
	suspects map[string]*suspect
}

// suspect is a host:port that is being checked.
type suspect struct {
	address  string
	checked  chan struct{} // closed after the first check
	dialTime atomic.Int64  // the time.Duration of this node's latest successful dial

	// Monitor.mu guards the following fields.
	verdict
	usedAt time.Time
}

// verdict is the result of a check.
type verdict struct {
	failed bool     // this node has not connected
	peers  []string // the peers that have connected, if this node has not
}

// NewMonitor returns a Monitor without a Config.
func NewMonitor() *Monitor {
	return &Monitor{added: make(chan *suspect, maxSuspects), suspects: make(map[string]*suspect)}
}

// Run checks addresses until ctx ends.
func (m *Monitor) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	var scan <-chan time.Time
	if m.Stalled != nil {
		scan = time.Tick(scanInterval)
	}
	for {
		select {
		case s := <-m.added:
			running.Go(func() { m.watch(ctx, s) })
		case <-scan:
			for _, address := range m.Stalled() {
				m.suspect(address)
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// WatchDial is egress.Config.WatchDial. It aborts a dial that hangs while a peer connects, so that the work can move.
func (m *Monitor) WatchDial(ctx context.Context, address string, abort func(error)) (done func(error)) {
	if ctx.Value(checkKey{}) != nil {
		return func(error) {}
	}
	slow := time.AfterFunc(slowDial, func() {
		if s := m.suspect(address); s.await(ctx) && m.verdictOf(address).peers != nil {
			abort(os.ErrDeadlineExceeded)
		}
	})
	return func(err error) {
		if wasSlow := !slow.Stop(); wasSlow && err == nil {
			m.late.add(address)
		}
		if unreachable(err) && ctx.Err() == nil {
			m.suspect(address)
		}
	}
}

// suspect starts or prolongs the checks of an address. It returns nil if the address gets none.
func (m *Monitor) suspect(address string) *suspect {
	address = hostname.Canonical(address)
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.suspects[address]
	if s == nil {
		if isLocal(address) || len(m.suspects) == maxSuspects {
			return nil
		}
		s = &suspect{address: address, checked: make(chan struct{})}
		m.suspects[address] = s
		m.added <- s
	}
	s.usedAt = time.Now()
	return s
}

// await reports whether s, which may be nil, has a verdict before ctx ends.
func (s *suspect) await(ctx context.Context) bool {
	if s == nil {
		return false
	}
	return chans.Await(ctx, s.checked)
}

// watch checks an address for as long as it fails and is in use.
func (m *Monitor) watch(ctx context.Context, s *suspect) {
	for {
		m.record(s, m.check(ctx, s))
		if !ctxtime.Sleep(ctx, checkInterval) || m.expire(s) {
			return
		}
	}
}

func (m *Monitor) record(s *suspect, v verdict) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case s.peers == nil && v.peers != nil:
		m.cutOff.Add(1)
		m.cutOffAt.Store(time.Now().UnixMilli())
		m.Logger.Warn("cannot connect to a target that peers reach; passing its work on", "address", s.address, "peers", v.peers)
	case s.peers != nil && v.peers == nil:
		m.cutOff.Add(-1)
		m.Logger.Info("no longer passing a target's work on", "address", s.address, "connected", !v.failed)
	}
	if s.verdict = v; !chans.Poll(s.checked) {
		close(s.checked)
	}
}

// expire removes a suspect that needs no further check, and reports whether it did.
func (m *Monitor) expire(s *suspect) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	ttl := checkInterval
	if s.peers != nil && len(m.suspects) < maxSuspects/2 {
		ttl = cutOffTTL
	}
	if s.failed && time.Since(s.usedAt) < ttl {
		return false
	}
	if s.peers != nil {
		m.cutOff.Add(-1)
	}
	delete(m.suspects, s.address)
	return true
}

func (m *Monitor) verdictOf(address string) verdict {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.suspects[hostname.Canonical(address)]; s != nil {
		return s.verdict
	}
	return verdict{}
}

// anyCutOff is all that a job or a call costs on a healthy node. m is nil without handoff.
func (m *Monitor) anyCutOff() bool { return m != nil && m.cutOff.Load() > 0 }

// CutOff reports whether this node connects to none of a target's addresses, while a peer connects to one. m may be nil.
func (m *Monitor) CutOff(target string) bool { return m.peersFor(target) != nil }

// CutOffAddresses returns the addresses to which only peers connect. m may be nil.
func (m *Monitor) CutOffAddresses() (addresses []string) {
	if !m.anyCutOff() {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for address, s := range m.suspects {
		if s.peers != nil {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// Declines is CutOff for a new request whose client waits. After the node has lost one target, it first checks the others, because
// a request that is written to a dead idle connection cannot move. m may be nil.
func (m *Monitor) Declines(ctx context.Context, q *job.Request) bool {
	if !m.anyCutOff() {
		return false
	}
	if time.Since(time.UnixMilli(m.cutOffAt.Load())) < cutOffTTL {
		return m.confirm(ctx, q.Target())
	}
	return m.CutOff(q.Target())
}

// confirm is CutOff after a check of the target's addresses.
func (m *Monitor) confirm(ctx context.Context, target string) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*askTimeout)
	defer cancel()
	var suspects []*suspect
	for _, address := range m.addresses(target) {
		suspects = append(suspects, m.suspect(address))
	}
	for _, s := range suspects {
		s.await(ctx)
	}
	return m.CutOff(target)
}

// peersFor returns the peers that can take a target's work, or nil unless this node is cut off from it.
func (m *Monitor) peersFor(target string) (peers []string) {
	if !m.anyCutOff() {
		return nil
	}
	addresses := m.addresses(target)
	for _, address := range addresses {
		peers = append(peers, m.verdictOf(address).peers...)
	}
	if peers == nil {
		return nil
	}
	for _, address := range addresses {
		m.suspect(address)
	}
	if slices.ContainsFunc(addresses, func(address string) bool { return !m.verdictOf(address).failed }) {
		return nil
	}
	return peers
}
