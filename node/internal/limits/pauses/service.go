package pauses

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Pools is the pool registry.
type Pools interface {
	// Members returns the members of all pools, in order.
	Members() []Backend
	// SetPaused stops new requests to each present and future member for which paused returns true.
	SetPaused(paused func(Backend) bool)
}

// Config configures a Service.
type Config struct {
	Pools  Pools
	Hosts  Hosts
	Peers  exchange.Peers // nil without a cluster
	Table  *fleetstate.Table
	Logger *slog.Logger
	NodeID string

	// Store has the records of earlier releases. It also keeps the present ones if TableInMemory is set.
	Store         store.Overrides
	TableInMemory bool

	// Fanout reaches Peers and Regions. Its census must list every absent node that may send requests, even one without jobs.
	Fanout *fanout.Peers
	// Refuses reports whether a member's port refuses connections, so that it does not run. It is nil without a cluster.
	Refuses func(ctx context.Context, id string) bool
	// MayReturnWithWork reports whether such a member may still hold jobs.
	MayReturnWithWork func(id string) bool
	// TakenOver reports whether a member or a region, in the form of fanout.Missing.String, has no jobs left.
	TakenOver func(name string) bool

	// Regions is nil without regions. RouteHosts returns the hosts of the routes that have no pool.
	Regions    Regions
	RouteHosts func() []string
	Region     string
	// MayTakeOver reports whether another region could get this one's jobs from their copies.
	MayTakeOver func(region string) bool

	// Receivers returns the regions to which this one's jobs have recently moved.
	Receivers func() []string
	// Answers counts the answers without a slot that a pool's member had begun at a time, and still sends to this node:
	// those on sockets, and stranded streams.
	Answers func(pool, member string, since time.Time) int
	// Released is called when Holds may have stopped returning true.
	Released func()
}

// Service pauses and resumes backends. It is safe for concurrent use.
type Service struct {
	cfg  Config
	link link
	// unfollowed and unreported have the capacity 1, and wake the two loops of Run.
	unfollowed, unreported chan struct{}
	joined                 chan struct{} // closed at the end of join

	following chan struct{} // a one-slot semaphore that guards followed and copies
	followed  map[string]commands
	copies    map[string]bool // the names of the overrides that hold records, with Config.TableInMemory

	// pending has the hosts whose commands arrived during the catch-up, until their overrides have followed those.
	pending atomic.Pointer[map[string]bool]

	mu       sync.Mutex // guards the fields below; lock it before the registry
	records  *records
	reports  map[string]report // the latest response of each member
	missing  []string          // the members without one
	absent   []string          // those, the stopped ones, and the former members that may run
	reported *records          // what the members had when they gave those reports
	regions  regionReports
}

// Load returns a Service that has applied the stored pauses. Unless the node is alone, no backend gets a request until
// the table has caught up, and Run has applied it.
func Load(ctx context.Context, c Config) (*Service, error) {
	s := &Service{
		cfg: c, unfollowed: make(chan struct{}, 1), unreported: make(chan struct{}, 1), joined: make(chan struct{}),
		following: make(chan struct{}, 1), followed: make(map[string]commands), copies: make(map[string]bool),
		reported: new(records), regions: regionReports{about: new(records)},
	}
	s.link = tableLink{s}
	s.pending.Store(new(map[string]bool))
	if s.Alone() {
		close(s.joined)
	}
	if err := s.loadOverrides(ctx); err != nil {
		return nil, err
	}
	followedKind.each(c.Table, func(host string, c commands, _ fleetstate.Record) { s.followed[host] = c })
	s.records = readRecords(c.Table, c.Region)
	for _, kind := range commandKinds() {
		c.Table.Watch(kind, func([]fleetstate.Record) { s.refresh() })
	}
	return s, nil
}

func commandKinds() []fleetstate.Kind {
	return []fleetstate.Kind{backendKind.name(), hostKind.name(), serverKind.name(), limitKind.name()}
}

// Run applies the records to the hosts, and collects the reports of the other nodes, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	s.join(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { s.keepFollowing(ctx) })
	s.keepReports(ctx)
	return nil
}

// refresh reads the table after a change.
func (s *Service) refresh() {
	rs := readRecords(s.cfg.Table, s.cfg.Region)
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, r := range rs.backends {
		if r.At != s.records.backends[k].At {
			s.cfg.Logger.Info("backend override changed", "backend", k.String(), "paused", r.Paused)
		}
	}
	if s.cfg.Table.Wait() != fleetstate.NoWait {
		s.markPending(s.records, rs)
	}
	s.records = rs
	s.apply()
	chans.Notify(s.unfollowed)
	chans.Notify(s.unreported)
}

// apply passes the records to the pools. The caller holds s.mu.
func (s *Service) apply() {
	if !chans.Poll(s.joined) && s.cfg.Peers != nil {
		s.cfg.Pools.SetPaused(func(Backend) bool { return true })
		return
	}
	s.cfg.Pools.SetPaused(s.records.paused)
}

func (s *Service) current() *records {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.records
}

// Selection is the backends that an operator has named.
type Selection struct {
	// ByAddress is set if the name is a host or a URL of the backends.
	ByAddress bool

	keys     []key
	forFleet bool
}

// Empty reports whether no backend is selected.
func (sel Selection) Empty() bool { return len(sel.keys) == 0 }

// InFleet returns a selection whose change also records that it was meant for all regions.
func (sel Selection) InFleet() Selection {
	sel.forFleet = true
	return sel
}

// Select returns the backends with a name, or else those at that address. pool may be "" for all pools.
func (s *Service) Select(pool, name string) Selection {
	var named, addressed []key
	for _, b := range s.cfg.Pools.Members() {
		if pool != "" && b.Pool != pool {
			continue
		}
		if k, ok := b.keyByName(name); ok {
			named = append(named, k)
		}
		if k, ok := b.keyByAddress(name); ok {
			addressed = append(addressed, k)
		}
	}
	for k, r := range s.current().backends { // a paused backend may have left its pool
		if r.Paused && k.Name == name && (pool == "" || pool == k.Pool) {
			named = append(named, k)
		}
	}
	if named == nil {
		named = addressed
	}
	return Selection{ByAddress: addressed != nil, keys: named}
}

// Set pauses or resumes backends on every member that responds. The change applies even if it cannot be stored, which the error reports.
func (s *Service) Set(ctx context.Context, sel Selection, paused bool) error {
	err := s.setInCluster(ctx, sel, paused)
	s.refreshRegions(context.WithoutCancel(ctx))
	return err
}

// setInCluster is Set without the reports of other regions. The change also covers fleetHosts in all regions.
func (s *Service) setInCluster(ctx context.Context, sel Selection, paused bool, fleetHosts ...string) error {
	r := record{Paused: paused, ForFleet: sel.forFleet, At: s.nextTime(s.current().last)}
	var changes []fleetstate.Record
	for _, k := range sel.keys {
		changes = append(changes, s.recordsOf(k, r)...)
	}
	for _, host := range fleetHosts {
		changes = append(changes, hostKind.record(fanout.Fleet, hostIn{host, allRegions}, r, r.At))
	}
	s.cfg.Table.Merge(changes...)
	s.askMembers(context.WithoutCancel(ctx))
	return s.save(ctx)
}

// Status is the state of some backends, as the API shows it.
type Status struct {
	Backends []View `json:"backends,omitempty"`
	// MissingNodes did not respond to the latest exchange, so they may still send requests.
	MissingNodes []string `json:"missing_nodes,omitempty"`
	// StoppedNodes have not got a change, but neither run nor hold jobs. They ask for it when they start.
	StoppedNodes []string `json:"stopped_nodes,omitempty"`
	// OtherRegions lists the regions that have a backend at the server of a paused one, or have not responded.
	OtherRegions []RegionView `json:"other_regions,omitempty"`
}

// The values of View.State.
const stateRunning, stateDraining, statePaused, stateUnknown = "running", "draining", "paused", "unknown"

// View is the state of one backend.
type View struct {
	Pool     string `json:"pool_id"`
	Name     string `json:"name"`
	State    string `json:"state"`     // running, draining or paused
	InFlight int    `json:"in_flight"` // on all nodes, unless the backend is running
}

// Status describes the selected backends.
func (s *Service) Status(sel Selection) Status {
	return s.status(func(b Backend) bool {
		return slices.Contains(sel.keys, b.key()) || slices.Contains(sel.keys, b.entryKey())
	})
}

// At describes the backends whose server is a host.
func (s *Service) At(host string) []View {
	return s.status(func(b Backend) bool { return b.server() == host }).Backends
}

// Paused describes the paused backends. s may be nil.
func (s *Service) Paused() Status {
	if s == nil {
		return Status{}
	}
	return s.status(s.current().paused)
}

func (s *Service) status(include func(Backend) bool) (status Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.members(s.records) {
		if include(b) {
			v, others := s.viewWithRegions(b)
			status.Backends = append(status.Backends, v)
			status.OtherRegions = append(status.OtherRegions, others...)
		}
	}
	if status.Backends != nil {
		status.MissingNodes = s.missing
	}
	return status
}

// draining returns what a pause of a backend still waits for on this node. Hosts counts that itself for a whole route.
func (s *Service) draining(b Backend, rs *records) int {
	if b.Name == wholeRoute || s.cfg.Answers == nil {
		return b.InFlight
	}
	return b.InFlight + s.cfg.Answers(b.Pool, b.Name, time.UnixMilli(rs.latest(b).At))
}

// view describes a backend. The caller holds s.mu.
func (s *Service) view(b Backend) View {
	v := View{Pool: b.Pool, Name: b.Name, State: stateRunning, InFlight: b.InFlight}
	if !s.records.paused(b) {
		return v
	}
	v.InFlight = s.draining(b, s.records)
	for _, r := range s.reports {
		v.InFlight += r.InFlight[b.key().String()]
	}
	counted := s.cfg.Peers == nil || s.reported.latest(b) == s.records.latest(b)
	v.State = stateDraining
	if counted && v.InFlight == 0 {
		v.State = statePaused
	}
	return v
}
