// Package lending lets a busy node borrow the shares of a shared limit that idle nodes do not use.
//
// Every node owns an equal share of each shared limit. A node whose jobs wait asks each peer for a lease on the peer's share,
// and renews the lease several times a second. Three rules keep the sum of all nodes within the limit:
//
//   - The lender lowers its own limits before it responds with a grant.
//   - The lender raises its limits only when the borrower reports that it holds less, or when the lease expires. The borrower
//     counts a shorter lease from before it sent the request, so the nodes need no common clock.
//   - A starting node sends nothing to shared targets for one lease term, because its previous process may have granted leases.
//
// The owner of a route gets all of its calls, so it asks even while none waits. It also takes the share of a peer that refuses
// connections. That peer's process is gone, and the third rule covers the next one.
//
// A node that joins gets a share that the requests in flight of the others may still occupy. They report those slots as borrowed.
//
// If a limit covers several regions, a node also borrows from their nodes, through whichever node of the region it
// reaches. A lender serves its own region first, and each region keeps one slot, so no request waits for another region.
//
// See docs/operate/shared-limits.md.
package lending

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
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
	Slots     int  // the node's share of the concurrency limit; 0 means an equal share, rounded down
	Lenient   bool // only reachable nodes have a share, and a starting node sends at once
	Partial   bool // the node's use can be measured in requests, so it can lend while it is not idle
	KeepsSlot bool // the node holds the slot that its region never lends
}

// slots returns one node's share of the concurrency limit.
func (t Terms) slots() int { return cmp.Or(t.Local.Slots, max(t.MaxConcurrent/max(t.Nodes, 1), 1)) }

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
}

// Limits gives access to the node's shared limits.
type Limits interface {
	// Terms returns the current terms of a limit, or the zero Terms if the limit cannot be lent.
	Terms(Key) Terms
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

	mu       sync.Mutex // guards the fields below; it is held during calls to Limits
	holding  bool       // leases of the previous process may still be in use
	accounts map[Key]*account
	peers    map[string]*peer
	listedAt map[string]time.Time // when each peer joined the member list
	owned    map[Key]bool         // the latest result of Config.Owned, without the limits that cannot be lent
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
}

// New returns Leases for a starting node, and holds the node's shared limits until Run releases them.
func New(cfg Config) *Leases {
	cfg.Limits.HoldShared(true)
	return &Leases{
		cfg: cfg, started: time.Now(), holding: true,
		accounts: map[Key]*account{}, peers: map[string]*peer{}, listedAt: map[string]time.Time{},
	}
}

// Run requests, renews and expires leases until ctx ends. It always returns nil.
func (l *Leases) Run(ctx context.Context) error {
	var requests sync.WaitGroup
	ctxtime.Every(ctx, tick, func(ctx context.Context) {
		for _, req := range l.advance(time.Now()) {
			requests.Go(func() { l.ask(ctx, req) })
		}
	})
	requests.Wait()
	l.dropBorrowed()
	return nil
}

// advance updates all accounts and returns the requests that are due.
func (l *Leases) advance(now time.Time) []request {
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
	joined := l.joinedPeers(now)
	for key, a := range l.accounts {
		l.settle(key, a, now)
		if a.terms != (Terms{}) {
			a.observe(l.cfg.Limits.Demand(key))
			a.occupySlots(joined, a.demand.Excess)
		}
		if l.owned[key] && a.usesOwnShare(now) {
			a.needUntil = now.Add(linger)
		}
		if len(a.borrowed) == 0 && len(a.lent) == 0 && !now.Before(a.wantUntil) {
			delete(l.accounts, key)
		}
	}
	return l.dueRequests(now)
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

// settle ends the leases that are no longer valid and applies the remaining leases to the queues.
func (l *Leases) settle(key Key, a *account, now time.Time) {
	b := Balance{Terms: l.cfg.Limits.Terms(key)}
	for _, lease := range a.borrowed {
		if b.Terms != a.terms || !now.Before(lease.until) {
			lease.granted = Amount{}
		}
		b.Borrowed = b.Borrowed.plus(lease.granted)
	}
	for id, lease := range a.lent {
		if now.Before(lease.until) {
			b.Lent = b.Lent.plus(lease.amount)
		} else {
			delete(a.lent, id)
		}
	}
	a.terms = b.Terms
	b.Lent.Shares = min(b.Lent.Shares, a.terms.lendable())
	if b != a.applied {
		a.applied = b
		l.cfg.Limits.SetBalance(key, b)
	}
	if len(a.borrowed) > 0 {
		a.releaseSlots(l.cfg.Limits.Demand(key).Excess)
	}
}
