package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/chans"
)

var (
	// ErrNotRunning means that Run has not started or has returned, so an announcement was not sent.
	ErrNotRunning = errors.New("gossip is not running")
	// ErrRunning is returned by Run if another call to Run is in progress.
	ErrRunning = errors.New("gossip is already running")
)

// View is a cluster.View that gossips while Run runs.
type View struct {
	*cluster.Board
	cfg     Config
	deps    Deps
	codec   codec
	bind    netip.AddrPort
	join    []endpoint
	metrics metrics

	running atomic.Bool
	current atomic.Pointer[session] // nil between sessions
	// wakeup makes the session broadcast this node's metadata.
	wakeup chan struct{}

	// mu guards waiters, the Announce calls that are waiting for a broadcast.
	mu      sync.Mutex
	waiters []chan error
}

// New returns the View of a node that does not gossip yet. The error lists every invalid setting.
func New(cfg Config, deps Deps) (*View, error) {
	v := &View{cfg: cfg, deps: deps.withDefaults(), wakeup: make(chan struct{}, 1)}
	v.cfg.Tuning = cfg.Tuning.withDefaults()
	v.cfg.Keys = slices.Clone(cfg.Keys)
	address, errAddress := cluster.ParseAddress(cfg.Self.Address)
	if errAddress == nil {
		v.cfg.Self.Address = address
	}
	var errCodec, errBind error
	v.codec, errCodec = newCodec()
	v.bind, errBind = parseBind(cfg.Bind)
	err := errors.Join(v.cfg.Self.Check(), errCodec, errBind, CheckAdvertise(cfg.Advertise), v.setJoin(), v.checkKeys())
	if err == nil {
		err = v.codec.checkSize(v.cfg.Self, v.cfg.Region)
	}
	if err != nil {
		return nil, err
	}
	v.Board = cluster.NewBoard(v.cfg.Self)
	v.metrics = newMetrics(deps.Registerer)
	return v, nil
}

func (v *View) setJoin() error {
	var errs []error
	for _, s := range v.cfg.Join {
		p, err := parseEndpoint(s)
		if err != nil {
			errs = append(errs, fmt.Errorf("join: %w", err))
		}
		p.port = cmp.Or(p.port, v.bind.Port(), DefaultPort)
		v.join = append(v.join, p)
	}
	return errors.Join(errs...)
}

func (v *View) checkKeys() error {
	var errs []error
	for i, k := range v.cfg.Keys {
		if memberlist.ValidateKey(k) != nil {
			errs = append(errs, fmt.Errorf("gossip key %d must have 16, 24 or 32 bytes, got %d", i+1, len(k)))
		}
	}
	return errors.Join(errs...)
}

// Announce sets this node's state to s, and waits until the update has been sent or ctx is canceled. Delivery is not confirmed. A
// member that misses the update gets it with the next push/pull sync.
func (v *View) Announce(ctx context.Context, s cluster.State) error {
	v.Edit(func(r *cluster.Roster) { r.Self.State = s })
	if !v.running.Load() {
		return ErrNotRunning
	}
	done := make(chan error, 1)
	v.requestBroadcast(done)
	if !v.running.Load() {
		return ErrNotRunning // Run has just returned and may have missed this waiter
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// RespondsToPing reports whether a listed member answers a ping now. Gossip itself takes seconds to miss a dead one.
func (v *View) RespondsToPing(id string) bool {
	s := v.current.Load()
	if s == nil {
		return false
	}
	s.mu.Lock()
	p, listed := s.seen[id]
	s.mu.Unlock()
	if !listed {
		return false
	}
	_, err := s.list.Ping(id, net.UDPAddrFromAddrPort(p.addr))
	return err == nil
}

func (v *View) wake() { chans.Notify(v.wakeup) }

// requestBroadcast schedules a broadcast and registers waiters to notify when it has been sent.
func (v *View) requestBroadcast(done ...chan error) {
	v.mu.Lock()
	v.waiters = append(v.waiters, done...)
	v.mu.Unlock()
	v.wake()
}

// takeWaiters removes and returns the registered waiters.
func (v *View) takeWaiters() []chan error {
	v.mu.Lock()
	defer v.mu.Unlock()
	list := v.waiters
	v.waiters = nil
	return list
}

// Run gossips until ctx is canceled, then notifies the other members that the node is leaving. It may be called again after it
// returns. It returns an error if the port cannot be opened.
func (v *View) Run(ctx context.Context) error {
	if !v.running.CompareAndSwap(false, true) {
		return ErrRunning
	}
	defer func() {
		v.running.Store(false)
		for _, done := range v.takeWaiters() {
			done <- ErrNotRunning
		}
		v.Edit(func(r *cluster.Roster) { r.Members, r.Unsettled = nil, ErrNotRunning })
	}()
	if len(v.cfg.Keys) == 0 {
		v.deps.Logger.Warn("gossip is not encrypted: any machine that it admits can add and remove members")
	}
	known := make(map[netip.AddrPort]time.Time)
	for {
		again, err := v.runSession(ctx, known)
		if err != nil || !again {
			return err
		}
	}
}
