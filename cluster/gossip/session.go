package gossip

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// settleCheckInterval is how often a node checks whether its membership has settled.
	settleCheckInterval = 200 * time.Millisecond
	// loadReportInterval is how often the node gossips its load, if the load has changed.
	loadReportInterval = 5 * time.Second
	// broadcastTimeout bounds one attempt to broadcast this node's metadata.
	broadcastTimeout = 500 * time.Millisecond
	// yieldPeriod is how long a node stays out of the gossip after it loses an ID conflict. It is long enough for the others to
	// declare the node dead and give its ID to the winner.
	yieldPeriod = 30 * time.Second
	// lookupTimeout bounds a DNS lookup. lookupRetryDelay is the wait after a failed one.
	lookupTimeout    = 5 * time.Second
	lookupRetryDelay = time.Second
)

// Aftermath is how long memberlist's goroutines may keep waiting on timers after Run returns. They have no further effect, but
// memberlist cannot stop them. A testing/synctest bubble must wait this long before it ends.
const Aftermath = 5 * time.Second

// session is one period of membership, from opening the gossip port to closing it.
type session struct {
	v    *View
	addr netip.AddrPort // the advertised address
	// provisional is set if addr is a loopback address that the node replaces once it meets another machine.
	provisional bool
	started     time.Time
	list        *memberlist.Memberlist

	// mu guards the state that memberlist's callbacks share with the session's goroutines. Callbacks run with memberlist's lock
	// held, so code that holds mu must not call memberlist.
	mu sync.Mutex
	// closed makes callbacks do nothing. It is needed because memberlist does not report when its last goroutine exits.
	closed bool
	// seen holds the other live nodes. lost holds the addresses of departed nodes.
	seen map[string]peer
	lost map[netip.AddrPort]time.Time
	settleState
}

// peer is the last known state of another node.
type peer struct {
	nodeMeta
	addr netip.AddrPort
	// unreadable is true if the node's metadata cannot be decoded.
	unreadable bool
}

// runSession runs one session. again is true if the node should start another, because it has yielded in an ID conflict
// or needs another address. known holds member addresses from earlier sessions, and gets those of this one.
func (v *View) runSession(ctx context.Context, known map[netip.AddrPort]time.Time) (again bool, err error) {
	at, err := v.awaitAdvertised(ctx, known)
	if err != nil {
		return false, nil //nolint:nilerr // the error only means that ctx was canceled
	}
	s := &session{v: v, addr: at, started: time.Now(), seen: make(map[string]peer), lost: known}
	s.provisional = at.Addr().IsLoopback() && v.mayReplaceLoopback()
	s.began, s.changed, s.unsettled = s.started, s.started, cluster.ErrAlone
	if err := s.open(); err != nil {
		return false, fmt.Errorf("gossip at %s: %w", v.bind, err)
	}
	joinCtx, stop := context.WithCancel(ctx)
	var joiner sync.WaitGroup
	joiner.Go(func() { s.joinLoop(joinCtx) })
	v.current.Store(s)
	yielded := s.loop(ctx)
	v.current.Store(nil)
	stop()
	s.leave(yielded)
	joiner.Wait()
	if yielded {
		ctxtime.Sleep(ctx, yieldPeriod)
	}
	for _, p := range s.seen {
		known[p.addr] = time.Now()
	}
	return ctx.Err() == nil, nil
}

// lookUp resolves an endpoint. It returns at least one address or an error.
func (v *View) lookUp(ctx context.Context, p endpoint) ([]netip.AddrPort, error) {
	if at, err := netip.ParseAddr(p.host); err == nil {
		return []netip.AddrPort{netip.AddrPortFrom(at.Unmap(), p.port)}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addresses, err := v.deps.Resolve(ctx, p.host)
	if err != nil {
		return nil, err
	}
	if len(addresses) == 0 {
		return nil, fmt.Errorf("%s has no addresses", p.host)
	}
	list := make([]netip.AddrPort, len(addresses))
	for i, a := range addresses {
		list[i] = netip.AddrPortFrom(a.Unmap(), p.port)
	}
	return list, nil
}

// open opens the port and starts memberlist, without joining any member.
func (s *session) open() error {
	logger := newLogAdapter(s.v.deps.Logger, s.v.metrics.dropped)
	t, err := s.v.deps.Network.Listen(s.v.bind, logger)
	if err != nil {
		return err
	}
	l := newTrackingTransport(t)
	if s.v.cfg.checksAddresses() {
		l = newTrackingTransport(newAdmittingTransport(t, s.v.cfg.Admit, logger))
	}
	if s.addr.Port() == 0 {
		// Port 0 was requested, so the actual port is known only now.
		_, port, err := t.FinalAdvertiseAddr(s.addr.Addr().String(), 0)
		if auto, ok := t.(interface{ GetAutoBindPort() int }); ok {
			port = auto.GetAutoBindPort()
		}
		if err != nil {
			return errors.Join(err, l.Shutdown())
		}
		s.addr = netip.AddrPortFrom(s.addr.Addr(), uint16(port))
	}
	s.list, err = memberlist.Create(s.configure(l, logger))
	if err != nil {
		return errors.Join(err, l.Shutdown())
	}
	return nil
}

func (s *session) configure(l *trackingTransport, logger *log.Logger) *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name = s.v.cfg.Self.ID
	c.Transport, c.Logger = l, logger
	c.BindPort = int(s.addr.Port())
	c.AdvertiseAddr, c.AdvertisePort = s.addr.Addr().String(), int(s.addr.Port())
	c.Delegate, c.Events, c.Alive, c.Conflict = s, s, s, s
	s.v.cfg.Tuning.apply(c)
	if keys := s.v.cfg.Keys; len(keys) > 0 {
		c.Keyring, _ = memberlist.NewKeyring(keys[1:], keys[0]) // New has checked them
	}
	return c
}

// loop runs the session until ctx is canceled, or the node must yield in an ID conflict or needs another address.
func (s *session) loop(ctx context.Context) (yielded bool) {
	review, report := time.NewTicker(settleCheckInterval), time.NewTicker(loadReportInterval)
	defer review.Stop()
	defer report.Stop()
	s.v.wake() // broadcast any state that was announced before the session began
	for {
		select {
		case <-ctx.Done():
			return false
		case <-s.v.wakeup:
			s.broadcast()
		case <-report.C:
			s.reportLoad()
		case <-review.C:
			s.checkSettled()
			if s.mustYield(ctx) {
				return true
			}
			if s.needsAnotherAddress() {
				return false
			}
		}
	}
}

// broadcast gossips this node's metadata. It schedules a retry unless memberlist confirms the send, because an unconfirmed update
// may have reached no member.
func (s *session) broadcast() {
	waiting := s.v.takeWaiters()
	if err := s.list.UpdateNode(broadcastTimeout); err != nil {
		s.v.deps.Logger.Debug("retrying node metadata broadcast", "error", err.Error())
		s.v.requestBroadcast(waiting...)
		return
	}
	for _, done := range waiting {
		done <- nil
	}
}

// reportLoad gossips the node's load if it has changed.
func (s *session) reportLoad() {
	s.v.metrics.healthScore.Set(float64(s.list.GetHealthScore()))
	if s.v.cfg.Load == nil {
		return
	}
	load := max(s.v.cfg.Load(), 0)
	if s.v.Roster().Self.ActiveTenants == load {
		return
	}
	s.v.Edit(func(r *cluster.Roster) { r.Self.ActiveTenants = load })
	s.broadcast()
}

// leave ends the session. A node with an ID conflict sends no leave message, because the message carries only the ID and would
// remove the other node too.
func (s *session) leave(silent bool) {
	s.mu.Lock()
	silent = silent || s.conflict != nil
	s.closed = true
	s.mu.Unlock()
	if !silent {
		if err := s.list.Leave(s.v.cfg.Tuning.Leave); err != nil {
			s.v.deps.Logger.Warn("failed to broadcast the leave message", "error", err.Error())
		}
	}
	if err := s.list.Shutdown(); err != nil && !errors.Is(err, net.ErrClosed) {
		s.v.deps.Logger.Warn("failed to close the gossip port", "error", err.Error())
	}
}
