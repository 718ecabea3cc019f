package lending

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

const (
	// tick is how often a node expires and renews leases.
	tick = 250 * time.Millisecond
	// lenderTerm is how long a lender honors a lease after the borrower's last request.
	lenderTerm = 2 * time.Second
	// borrowerTerm is how long a borrower uses a grant. One tick covers the expiry check, and one a late timer.
	borrowerTerm = lenderTerm - 2*tick
)

// Key identifies one shared limit.
type Key struct {
	Host     string `json:"host"`
	Receiver bool   `json:"receiver,omitempty"` // the host is a webhook receiver, not a target
	Part     string `json:"part,omitempty"`     // of a pool; without it, the key stands for the pool's members
}

// The parts of a pool that are lent apart from its members.
const (
	// PartPool is the limit of the pool as a whole.
	PartPool = "pool"
	// PartPublic is the limits of the backends that several regions use. Its slots are fractions of a node's share.
	PartPublic = "public"
)

// PartOverride is an operator's limit for a target or a pool, which is lent apart from the limits of the file.
const PartOverride = "override"

// Terms are a shared limit and the number of nodes that divide it. A lease requires the same Terms on both nodes.
type Terms struct {
	Nodes         int     `json:"nodes"`
	RPS           float64 `json:"rps,omitempty"`
	MaxConcurrent int     `json:"max_concurrent,omitempty"`
	CostPerMinute float64 `json:"cost_per_minute,omitempty"`
	// Regions is the number of regions with an equal part, or 0 for one. Nodes divide their own region's part.
	Regions int `json:"regions,omitempty"`
	// Backends is a hash of the backends of a pool that several regions use.
	Backends uint64 `json:"backends,omitempty"`
	Local    Local  `json:"-"`
}

// Local is the part of Terms on which two nodes need not agree.
type Local struct {
	Slots     int  // the node's share of the concurrency limit; unless Scarce, 0 means an equal share, rounded down
	Lenient   bool // only reachable nodes have a share, and a starting node sends at once
	Partial   bool // the node's use can be measured in requests, so it can lend while it is not idle
	KeepsSlot bool // the node holds the slot that its region never lends
	Scarce    bool // some nodes have no slot
	// Reachable is the number of equal shares of a Scarce limit whose nodes are not missing.
	Reachable int
}

// Slots returns this node's share of the concurrency limit.
func (t Terms) Slots() int {
	if t.Local.Scarce || t == (Terms{}) {
		return t.Local.Slots
	}
	return cmp.Or(t.Local.Slots, max(t.MaxConcurrent/max(t.Nodes, 1), 1))
}

// leastSlots returns the smallest share of the concurrency limit that a member has.
func (t Terms) leastSlots() int {
	if t.MaxConcurrent == 0 {
		return t.Slots()
	}
	return t.MaxConcurrent / (t.Nodes * max(t.Regions, 1))
}

// Amount is a part of a shared limit.
type Amount struct {
	Shares float64 `json:"shares,omitempty"` // of the rate and the cost budget; 1 is one node's equal share
	Slots  int     `json:"slots,omitempty"`  // of the concurrency limit
}

func (a Amount) plus(b Amount) Amount { return Amount{a.Shares + b.Shares, a.Slots + b.Slots} }

// Balance is the sum of a node's leases on one limit. Borrowed is valid only while the limit has the given Terms.
type Balance struct {
	Terms          Terms
	Borrowed, Lent Amount
	// The fields below are zero unless the limit is scarce. Excess is that of the node's Demand. With NoTurns, the node
	// keeps a slot and its share of the rate.
	Excess  int
	NoTurns bool
}

// Limits gives access to the node's shared limits.
type Limits interface {
	// Terms returns the current terms of a limit, or the zero Terms if the limit cannot be lent.
	Terms(Key) Terms
	// Gained returns the slots that the node has got lately, so that requests of other nodes may occupy them.
	Gained(Key) int
	// Waiting returns the shared limits for which jobs wait.
	Waiting() []Key
	// Demand returns the node's current use of a limit.
	Demand(Key) queue.Demand
	// SetBalance applies a Balance to the queues before it returns.
	SetBalance(Key, Balance)
	// HoldShared stops or resumes the sending to all hosts whose shared limits are not lenient.
	HoldShared(bool)
}

// Peers reaches the other members of the cluster.
type Peers interface {
	// PeerIDs returns the IDs of the other members.
	PeerIDs() []string
	// Vanished returns the IDs of the former members that have crashed, oldest first.
	Vanished() []string
	// Post sends a signed request to a member and returns the body of its 200 response.
	Post(ctx context.Context, id, path string, body []byte) ([]byte, error)
}

// Config configures Leases.
type Config struct {
	SelfID string
	Limits Limits
	Peers  Peers
	// Owned returns the limits of the routes that this node owns.
	Owned  func() []Key
	Logger *slog.Logger

	// Region is the node's region, and Regions reaches the others. Abroad returns the IDs of their nodes, by region.
	// All three are zero without regions.
	Region  string
	Regions exchange.Peers
	Abroad  func() map[string][]string
}

// Leases is a node's lender and borrower. It is safe for concurrent use.
type Leases struct {
	cfg     Config
	started time.Time

	wake    chan struct{} // capacity 1; a limit was noticed, or a claim is due
	noticed sync.Map      // the Keys to settle before the next tick; a queue adds one with its locks held

	mu       sync.Mutex // guards the fields below; it is held during calls to Limits
	holding  bool       // leases of the previous process may still be in use
	accounts map[Key]*account
	peers    map[string]*peer
	sequence int64        // of the latest requests
	owned    map[Key]bool // the latest result of Config.Owned, without the limits that cannot be lent
}

// account holds the leases on one limit.
type account struct {
	terms     Terms                // the terms of the borrowed leases
	wantUntil time.Time            // the node asks for leases until this time
	needUntil time.Time            // until this time, it asks because it has work for them
	demand    queue.Demand         // at the last tick
	started   []uint64             // demand.Started at the latest ticks, oldest first
	borrowed  map[string]*borrowed // by lender
	lent      map[string]lent      // by borrower
	applied   Balance
	current   queue.Demand // when the account was last settled
	orphans   int          // see claim.Orphans
	turn      turn         // at this node's slot

	// Only a scarce limit has the fields below.

	starved      bool      // work waits, and the node has no slot
	askedForTurn bool      // a lender may still count this node among those that want one
	usedUntil    time.Time // linger after the node last had work
	lenderSeenAt time.Time // when a peer with a slot last responded, or the node last had no reason to look for one
	v0130Until   time.Time
}

// New returns Leases for a starting node, and holds the node's shared limits until Run releases them.
func New(cfg Config) *Leases {
	cfg.Limits.HoldShared(true)
	return &Leases{
		cfg: cfg, started: time.Now(), holding: true,
		accounts: map[Key]*account{}, peers: map[string]*peer{}, wake: make(chan struct{}, 1),
	}
}

// Watcher returns the pace.Watcher that reports the changes in the use of a limit.
func (l *Leases) Watcher(key Key) pace.Watcher { return watcher{l, key} }

type watcher struct {
	leases *Leases
	key    Key
}

func (w watcher) SlotsChanged() {
	w.leases.noticed.Store(w.key, nil)
	chans.Notify(w.leases.wake)
}

// Run requests, renews and expires leases until ctx ends. It always returns nil.
func (l *Leases) Run(ctx context.Context) error {
	defer l.dropBorrowed()
	var requests sync.WaitGroup
	defer requests.Wait()
	ticks := time.NewTicker(tick)
	defer ticks.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticks.C:
			l.advance(time.Now())
		case <-l.wake:
			l.settleNoticed(time.Now())
		}
		for _, req := range l.dueRequests(time.Now()) {
			requests.Go(func() { l.ask(ctx, req) })
		}
	}
}

func (l *Leases) settleNoticed(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for noticed := range l.noticed.Range {
		l.noticed.Delete(noticed)
		key, _ := noticed.(Key)
		l.settle(key, l.account(key), now)
	}
}

// advance updates all accounts at a tick.
func (l *Leases) advance(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holding && now.Sub(l.started) >= lenderTerm {
		l.holding = false
		l.cfg.Limits.HoldShared(false)
	}
	for _, key := range l.cfg.Limits.Waiting() {
		a := l.account(key)
		a.wantUntil = now.Add(linger)
		a.needUntil = a.wantUntil
	}
	l.owned = map[Key]bool{}
	for _, key := range l.cfg.Owned() {
		l.account(key).wantUntil = now.Add(linger) // a lone owner too needs an account once a peer joins
		if l.cfg.Limits.Terms(key) != (Terms{}) {
			l.owned[key] = true
		}
	}
	l.listLenders()
	for key, a := range l.accounts {
		l.settle(key, a, now)
		if a.terms != (Terms{}) {
			a.observe(a.current)
			l.recallStandby(key, a, now)
		}
		if l.owned[key] && a.usesOwnShare(now) {
			a.needUntil = now.Add(linger)
		}
		if a.isEmpty(now) {
			delete(l.accounts, key)
		}
	}
}

// account returns the account of a limit, and creates the account if needed.
func (l *Leases) account(key Key) *account {
	a := l.accounts[key]
	if a == nil {
		a = &account{borrowed: map[string]*borrowed{}, lent: map[string]lent{}}
		l.accounts[key] = a
	}
	return a
}

// settle ends the leases that are no longer valid, passes the turn on, and applies the result to the queues.
func (l *Leases) settle(key Key, a *account, now time.Time) {
	a.expire(l.cfg.Limits.Terms(key), now)
	a.current = l.cfg.Limits.Demand(key)
	if a.terms.Local.Scarce {
		a.noteUse(now)
	}
	hasTurns := a.passTurn(a.current, now)
	b := Balance{Terms: a.terms, NoTurns: a.getsNoTurns(now)}
	for _, lease := range a.borrowed {
		b.Borrowed = b.Borrowed.plus(lease.granted)
	}
	for id := range a.lent {
		b.Lent = b.Lent.plus(a.lentTo(id))
	}
	b.Lent.Shares = min(b.Lent.Shares, a.terms.lendable())
	for range 2 { // the first round may change the excess
		if a.terms.Local.Scarce {
			b.Excess = a.current.Excess
		}
		if b != a.applied {
			a.applied = b
			l.cfg.Limits.SetBalance(key, b)
			a.current = l.cfg.Limits.Demand(key)
		}
	}
	if hasTurns {
		l.announceTurn(key, a, now)
	}
	l.reportChanges(key, a, l.releaseSlots(key, a, now))
}

// expire ends the leases whose term is over. New terms end all that the node has borrowed.
func (a *account) expire(terms Terms, now time.Time) {
	for _, lease := range a.borrowed {
		if terms != a.terms || !now.Before(lease.until) {
			lease.granted = Amount{}
			lease.until = now
		}
	}
	maps.DeleteFunc(a.lent, func(_ string, lease lent) bool { return !now.Before(lease.until) })
	if terms != a.terms || !now.Before(a.usedUntil) {
		a.lenderSeenAt = now
	}
	a.terms = terms
}

// noteUse makes a node ask for a scarce limit without waiting for a tick.
func (a *account) noteUse(now time.Time) {
	if !idle(a.current, now) {
		a.usedUntil = now.Add(linger)
	}
	if a.current.Waiting {
		a.wantUntil = now.Add(linger)
		a.needUntil = a.wantUntil
	}
}

// isEmpty reports whether the account can be dropped.
func (a *account) isEmpty(now time.Time) bool {
	hasLeases := len(a.borrowed)+len(a.lent)+a.orphans > 0 || a.applied != Balance{Terms: a.terms}
	return !hasLeases && !now.Before(a.wantUntil) && !now.Before(a.usedUntil)
}
