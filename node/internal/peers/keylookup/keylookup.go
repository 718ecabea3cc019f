// Package keylookup finds the job of an idempotency key on the other nodes of a cluster.
//
// A tenant's owner does not always have all of the tenant's jobs: it may have handed them off before a restart, another node may
// have accepted jobs in its absence, or it may have just joined. Before a node accepts a key that its own store lacks, it
// therefore asks the peers that have jobs of the same user. The key stays with its job and expires with it, so nothing is stored.
//
// Each node keeps a summary of the tenants whose jobs it can hold, and a copy of each peer's summary. A peer that hangs therefore
// affects only the tenants in its summary. Their new keys are unknown until it responds, dies or is given up.
//
// The same summaries and requests find the jobs of an order key, for package keyorder.
//
// A node asks even with shared idempotency, because Valkey may have lost data. It marks the key as busy first, so of two nodes that
// get it at once, at least one sees the other. For a peer that does not respond, it asks that peer's holder, or Valkey.
//
// A summary is a Bloom filter of 256 KB, which peers poll every 2 to 5 s. It loses precision beyond about 100,000 tenants. A tenant
// leaves it about 20 s after its jobs have returned to their owner, and then costs no lookups. A peer without a known summary can
// hold any tenant, so a starting node is not ready until it has exchanged summaries with each running peer, or for 2 s. Summaries
// lag, so a new tenant's first lookup goes to three witnesses, which its hash picks. They name the members that may have the
// tenant.
//
// The lookups that arrive while one is under way to a peer travel as one list, after its response or at most 50 ms. A submission
// waits 250 ms for a peer that cannot hold its key. The request then goes on without the submission, because ending it would close
// a connection and add to an overload.
//
// A stopping member first sends every peer eight bytes of the hash of each key that it holds, and withdraws the list once all those
// jobs are copied. A listed key that no node has gets 503. Valkey can confirm such a key, but cannot show that it is free, because
// it keeps only the minimum retention.
package keylookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/internal/network/gather"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/ordering"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/routeowner"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Store is the part of the job store that a Service reads.
type Store interface {
	store.Finder
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
	List(ctx context.Context, q store.Query) (store.Page, error)
}

// Peers reaches the other members of the cluster.
type Peers interface {
	PeerIDs() []string
	Post(ctx context.Context, id, path string, body []byte) ([]byte, error)
}

// Config configures a Service.
type Config struct {
	SelfID string
	Store  Store
	Peers  Peers
	// Index is the store without replication, or nil if it has no index.
	Index Index
	// RouteOwners supplies and receives the reports that probes carry.
	RouteOwners *routeowner.Table
	// Ordered is ordering.Sequencer.Part, or nil without order keys. Copies is nil without replication. Both may be set until Run.
	Ordered func(ctx context.Context, key job.OrderHash, seq uint64) (ordering.Part, error)
	Copies  Copies
	// Holders is nil unless the copies are on members. It is set with Copies.
	Holders Holders
	// Changes is ordering.Sequencer.Changes. It is set with Ordered.
	Changes func(ctx context.Context, from int64) ordering.Changes
	// Held has the keys of the jobs that the node has yet to inherit. It may be nil, and may be set until Run.
	Held interface {
		HoldsKey(job.Key) bool
		HoldsOrder(job.OrderHash) bool
	}
	// Released is census.Table.Released. It may be nil, and may be set until Run.
	Released func(id string) bool
	// HasValkey means that Valkey can check the idempotency keys of a silent peer.
	HasValkey bool
	// InValkey returns the job that has a request's key in Valkey, or nil. It is required with HasValkey.
	InValkey func(context.Context, *job.Request) *intake.Remote
	// Draining reports whether the node is shutting down.
	Draining func() bool
	// Moving reports whether the node hands off jobs while it serves. It may be nil.
	Moving func() bool
	Logger *slog.Logger
	// Registerer registers the metrics; nil disables them.
	Registerer prometheus.Registerer
}

// Service sends a node's lookups and serves those of its peers at Path. It is safe for concurrent use.
type Service struct {
	Config
	started      int64 // in Unix ms; identifies the process
	submissions  *submissions
	summary      *summary
	lookups      prometheus.Counter
	groups       gather.Groups[groupKey, *question]
	running      atomic.Pointer[context.Context] // see lifetime
	ready        atomic.Bool                     // see Ready
	left         sync.Map                        // the leftKeys of each stopped member, by its ID
	isOverloaded func(due time.Time) bool        // a test replaces it, because nothing is late in virtual time

	mu     sync.Mutex // guards the fields below
	list   *memberList
	former map[string]*peer // the members that list lacks
}

// New returns a Service.
func New(c Config) *Service {
	return &Service{
		Config: c, started: time.Now().UnixMilli(), submissions: newSubmissions(), summary: newSummary(), list: new(memberList),
		former: make(map[string]*peer), isOverloaded: isOverloaded,
		lookups: promauto.With(c.Registerer).NewCounter(prometheus.CounterOpts{
			Name: "aquifer_cluster_key_lookups_total", Help: "Requests to other nodes for the job of an idempotency key.",
		}),
	}
}

// Find returns the job that has the request's key on a peer, or nil. Peers that look up the key are asked to retry until the
// caller calls done, so two nodes cannot both accept it. Find returns a fault if a peer is accepting the key right now. It returns
// one that wraps intake.ErrKeyUnknown if a peer that can hold the key does not respond, unless ctx marks the request as repeatable.
func (s *Service) Find(ctx context.Context, r *job.Request) (_ *intake.Remote, done func(), _ error) {
	key := r.Key()
	done = s.submissions.begin(key)
	l := newLookup(key, r.Repeats)
	safe := liveness.KindOf(ctx) == liveness.Repeatable
	l.hasFallback = safe || s.HasValkey
	copies := copySearch{Service: s, key: key}
	copies.askForAbsent(ctx, "")
	var got round
	if unannounced := s.summary.add(l.tenant); unannounced {
		got = s.askAboutNewTenant(ctx, l)
	} else {
		got = s.ask(ctx, l, s.members().peers)
	}
	// Jobs move while a node drains. They may have moved to a peer that was not asked, or that had already responded.
	if got.job == nil && got.leaving && got.silent == "" {
		l.announce = true
		got = s.ask(ctx, l, s.members().peers)
	}
	left := cmp.Or(s.leftBy(key), got.leftBy)
	if got.job == nil {
		copies.askForAbsent(ctx, got.silent)
	}
	switch {
	case got.job != nil:
		return got.job.For(r), done, nil
	case copies.found.Blocks(r.Repeats):
		return copies.found.For(r), done, nil
	case copies.err != nil && !safe:
		return nil, done, copies.err
	case left != "" && !safe && !slices.ContainsFunc(got.responded, func(p *peer) bool { return p.id == left }):
		if s.HasValkey { // it keeps a key only for the minimum time, so it cannot show that this one is free
			if found := s.InValkey(ctx, r); found != nil {
				return found, done, nil
			}
		}
		return nil, done, unavailable(left + " has stopped with a job that has this idempotent_key, and is expected back")
	case got.busy:
		return nil, done, unavailable("another node is accepting a job with this idempotent_key")
	case got.silent != "" && !safe:
		return nil, done, fmt.Errorf("%w: %w", intake.ErrKeyUnknown,
			unavailable(got.silent+" may have a job with this idempotent_key, and does not respond"))
	}
	return nil, done, nil
}

// Holder returns the ID of the peer that has the job of which a request is a duplicate, or "".
func (s *Service) Holder(ctx context.Context, r *job.Request) string {
	return s.ask(ctx, newLookup(r.Key(), r.Repeats), s.members().peers).holder
}

// MayHave reports whether this node has a job of which a request is a duplicate, or may be storing one.
func (s *Service) MayHave(ctx context.Context, r *job.Request) bool {
	if _, inProgress := s.submissions.has(r.Key()); inProgress {
		return true
	}
	holder, err := store.FindKey(ctx, s.Store, r.Key())
	return !errors.Is(err, store.ErrNotFound) && (err != nil || holder.Blocks(r))
}

// lookup is the search for one key.
type lookup struct {
	key         job.Key
	repeats     func(job.Hashes) bool
	order       *OrderQuery // replaces key
	tenant      tenant
	deadline    time.Time
	announce    bool // also ask the peers that cannot hold the key
	hasFallback bool // the submission can go on without a silent peer
	// witnesses are asked for a report, which they give if their member list has the given digest.
	witnesses []*peer
	digest    uint64
}

func newLookup(key job.Key, repeats func(job.Hashes) bool) lookup {
	return lookup{key: key, repeats: repeats, tenant: tenantOf(key), deadline: time.Now().Add(lookupTimeout)}
}

// round is the combined response of the peers.
type round struct {
	job        *Found
	holder     string // the ID of the peer that has job
	leftBy     string // see response.LeftBy
	busy       bool
	leaving    bool   // a peer is draining, or has just closed its port
	silent     string // the ID of a peer that can hold the key and has not responded
	responded  []*peer
	reports    []*witnessReport
	orders     []*orderReport
	incomplete string // the ID of a peer whose orderReport is incomplete
}

func (r *round) merge(other round) {
	if other.job != nil && other.job.outranks(r.job) {
		r.job, r.holder = other.job, other.holder
	}
	r.busy, r.leaving = r.busy || other.busy, r.leaving || other.leaving
	r.silent, r.incomplete = max(r.silent, other.silent), max(r.incomplete, other.incomplete)
	r.leftBy = cmp.Or(r.leftBy, other.leftBy)
	r.orders = append(r.orders, other.orders...)
	r.responded, r.reports = append(r.responded, other.responded...), append(r.reports, other.reports...)
}

// ask looks up a key, in parallel, at those of the given peers that need to be asked.
func (s *Service) ask(ctx context.Context, l lookup, peers []*peer) (got round) {
	now := time.Now()
	var rounds chan round
	pending := 0
	for _, p := range peers {
		timeout := announceTimeout
		step := p.stepFor(l.tenant, l.announce, now)
		if step != skip && s.wasReplaced(p) {
			continue
		}
		switch step {
		case skip:
			continue
		case unknown:
			got.silent = p.id
			continue
		case require:
			timeout = max(timeout, l.deadline.Sub(now))
		case inform:
		}
		if rounds == nil {
			rounds = make(chan round)
		}
		pending++
		go func(result chan<- round, l lookup, timeout time.Duration) { result <- s.askPeer(ctx, p, l, timeout) }(rounds, l, timeout)
	}
	for range pending {
		got.merge(<-rounds)
	}
	return got
}

func (s *Service) askPeer(ctx context.Context, p *peer, l lookup, timeout time.Duration) round {
	to := groupKey{peer: p, kind: liveness.Repeatable}
	if slices.Contains(l.witnesses, p) {
		to.witnessFor = l.digest
	}
	if !l.hasFallback && timeout > announceTimeout {
		to.kind = liveness.Patient
	}
	resp, o := s.await(to, l, timeout)
	s.record(ctx, p, o, false)
	switch {
	case o.health == down:
		return round{leaving: true}
	case errors.Is(o.err, liveness.ErrSilent) && p.isOneWay():
		return round{}
	case o.health != responsive && p.canHold(l.tenant):
		if left := time.Until(l.deadline); o.health == slow && left > announceTimeout { // it has announced the tenant meanwhile
			return s.askPeer(ctx, p, l, left)
		}
		return round{silent: p.id}
	case o.health != responsive:
		return round{}
	}
	if resp.holds() { // this node may have missed the peer's announcement
		p.addTenants(l.tenant)
	}
	got := round{job: resp.Job, holder: p.id, busy: resp.Busy, leaving: resp.Draining, responded: []*peer{p}}
	got.leftBy = resp.LeftBy
	if resp.Repeat.Blocks(l.repeats) {
		got.job = resp.Repeat
	}
	if resp.Order != nil {
		got.orders = []*orderReport{resp.Order}
		if resp.Order.Incomplete {
			got.incomplete = p.id
		}
	}
	if resp.Report != nil {
		got.reports = []*witnessReport{resp.Report}
	}
	return got
}

// NonHolders returns a function that reports whether a member has no job of the key's tenant, as of this node's last probe of it.
func (s *Service) NonHolders(key job.Key) func(id string) bool {
	m, t, now := s.members(), tenantOf(key), time.Now()
	return func(id string) bool {
		p := m.byID[id]
		if p == nil {
			return false
		}
		has, valid := p.copyHas(t, now)
		return valid && !has
	}
}

// CanHold reports whether a present or former member may have jobs of a tenant, given as job.Key.Tenant.
func (s *Service) CanHold(id string, of uint64) bool {
	p := s.find(id)
	return p == nil || p.canHold(tenant(of))
}

// Announce adds the tenants of the given jobs to the node's summary, and sends the new ones to the peers. The node must call it
// before it stores jobs from a handoff or from their copies. A peer that misses the announcement catches up with its next probe.
func (s *Service) Announce(ctx context.Context, jobs []store.Handed) {
	var tenants []tenant
	for _, h := range jobs {
		tenants = appendTenants(tenants, h.Job, &h.State)
	}
	s.announce(ctx, tenants)
}

func (s *Service) announce(ctx context.Context, tenants []tenant) {
	tenants = slices.DeleteFunc(tenants, func(t tenant) bool { return !s.summary.add(t) })
	if len(tenants) == 0 {
		return
	}
	slices.Sort(tenants)
	tenants = slices.Compact(tenants)
	peers := s.members().peers
	var responses atomic.Int64
	var sending sync.WaitGroup
	for _, p := range peers {
		if p.worthInforming(time.Now()) {
			sending.Go(func() {
				_, o := s.post(context.WithoutCancel(ctx), p, request{wireKey: noKey, Tenants: tenants}, announceTimeout)
				s.record(ctx, p, o, false)
				if o.health == responsive {
					responses.Add(1)
				}
			})
		}
	}
	sending.Wait()
	if int(responses.Load()) == len(peers) {
		s.summary.markAnnounced(tenants...)
	}
}
