package session

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/fairshare"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/websocket/internal/budget"
	"github.com/aquifer-fleet/aquifer/websocket/internal/gate"
	"github.com/aquifer-fleet/aquifer/websocket/internal/scheduler"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// storeAwayTime is more than a working store takes for a call.
const storeAwayTime = time.Second

// Shared is what the sessions of a process have in common.
type Shared struct {
	Store     transcript.Store
	Scheduler *scheduler.Scheduler
	Dialer    socket.Dialer
	// Each call to the Store passes one of these gates, so that sockets which come or go together do not delay the others.
	Live, Replays, Closings *gate.Set
	// CommandMemory and EventMemory are the memory for large messages from clients and from backends. They may be nil.
	CommandMemory, EventMemory *budget.Pool
	// SessionContext derives the context of a session's dial. It may be nil.
	SessionContext func(ctx context.Context, sessionID string) context.Context
	// Jobs may be nil.
	Jobs Jobs
	// Blocked reports whether a dial error is permanent.
	Blocked func(error) bool

	HandshakeTimeout, StoreTimeout, ReconnectMax time.Duration
	ReadBatch                                    int
	// OutageTimeout replaces StoreTimeout for a session that would end without the store.
	OutageTimeout time.Duration
	// DeadSocketTime is how long a socket whose client has vanished may stay open.
	DeadSocketTime time.Duration

	// SharedStore means that other processes may write to Store.
	SharedStore bool
	// HoldGrace and MaxHeld bound the raw backends' connections that have no client, and HoldBytes and HoldEntries the
	// undelivered messages of each.
	HoldGrace                       time.Duration
	MaxHeld, HoldBytes, HoldEntries int
	// MaxHoldTime is how long after the client's departure a backend's messages can keep the connection open. It may be 0.
	MaxHoldTime time.Duration

	Metrics *Metrics
	Logger  *slog.Logger

	generation atomic.Int64
	warnings   ratelog.Limiter
	held       atomic.Int64
	holdShares fairshare.Counter
	writers    sync.Map // the set of writers that can record
	latest     sync.Map // session ID to its newest *Session
	holders    sync.Map // session ID to *holder
}

// Held returns the number of raw backends' connections that have no client.
func (sh *Shared) Held() int { return int(sh.held.Load()) }

// Holds reports whether this process holds the connection of a raw session.
func (sh *Shared) Holds(session string) bool { return sh.holderOf(session) != nil }

// holderOf returns a session's holder if it is in this process, and otherwise nil.
func (sh *Shared) holderOf(session string) *holder {
	found, _ := sh.holders.Load(session)
	h, _ := found.(*holder)
	return h
}

func (sh *Shared) isLocal(writer string) bool {
	_, ok := sh.writers.Load(writer)
	return ok
}

// Warn logs at most one warning a second for all sessions, which tend to fail together.
func (sh *Shared) Warn(message string, args ...any) {
	if _, ok := sh.warnings.Allow(time.Second); ok {
		sh.Logger.Warn(message, args...) //nolint:sloglint // the callers' messages are constant
	}
}

// env is what all parts of a session have in common.
type env struct {
	*Shared
	id, writer  string
	raw         bool
	site        Site
	tenant      transcript.Tenant
	read        readMark
	adopted     atomic.Pointer[dialed] // see Session.Adopt
	readOnly    bool                   // see Session.StartReading
	followsOnly bool                   // see Session.FollowsOnly
	mon         monitor
	bypass      *bypass
	life        lifecycle
}

// storeCall runs call through a gate, with the monitor released.
func (e *env) storeCall(g *gate.Set, call func(ctx context.Context) error) (err error) {
	ctx, timeout := e.life.Storing, e.StoreTimeout
	if !e.life.Ending() && e.bypass.NeedsStore() {
		ctx = e.life.Outlasting
		timeout = max(timeout, e.OutageTimeout)
	}
	e.mon.Unlocked(func() { err = g.For(e.id).DoWithin(ctx, timeout, call) })
	return err
}

// readPage reads up to limit entries of the transcript. It blocks.
func (e *env) readPage(g *gate.Set, after protocol.Cursor, limit int) (page transcript.Page, err error) {
	err = e.storeCall(g, func(ctx context.Context) error {
		page, err = e.Store.Read(ctx, e.id, after, limit)
		return err
	})
	return page, err
}
