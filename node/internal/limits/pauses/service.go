package pauses

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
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
	Peers  Peers // nil without a cluster
	Store  store.Overrides
	Logger *slog.Logger
	NodeID string

	// Fanout reaches Peers and Regions. Its census must list every absent node that may send requests, even one without jobs.
	Fanout *fanout.Peers
	// Unlisted reports whether nodes run that the member list lacks, as those of a cluster that this node cannot join.
	Unlisted func() bool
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
	// Answers counts the answers on this node's sockets that a pool's member had begun at a time, and still sends.
	Answers func(pool, member string, since time.Time) int
	// Released is called when Holds may have stopped returning true.
	Released func()
}

// Service pauses and resumes backends. It is safe for concurrent use.
type Service struct {
	cfg     Config
	changed chan struct{} // capacity 1; wakes Run
	joined  chan struct{} // closed at the end of join

	saving  chan struct{} // a one-slot semaphore that guards stored
	stored  records
	applied sync.Map // the record that each host's override has last followed, by key

	// starting is set during join, uninformed until the node has the records of its peers, and held once Holds has returned true.
	// awaiting is set while an uninformed node waits for the nodes of Unlisted.
	starting, uninformed, awaiting, held atomic.Bool
	loadedAt                             time.Time

	mu       sync.Mutex // guards the fields below; lock it before the registry
	records  records
	joining  bool               // the node has not asked its peers yet
	reports  map[string]message // the latest response of each peer
	missing  []string           // the peers without one
	absent   []string           // those, the stopped ones, and the former members that may run
	reported records            // what the peers had when they gave those reports
	regions  regionReports
}

// Load returns a Service that has applied the stored pauses. In a cluster, no backend gets a request until Run has asked the peers.
func Load(ctx context.Context, c Config) (*Service, error) {
	stored, err := loadRecords(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	s := &Service{
		cfg: c, changed: make(chan struct{}, 1), saving: make(chan struct{}, 1), joined: make(chan struct{}),
		stored: stored, records: maps.Clone(stored), joining: c.Peers != nil, loadedAt: time.Now(),
	}
	for key, r := range stored {
		s.applied.Store(key, r)
	}
	s.starting.Store(!s.Alone())
	s.uninformed.Store(c.Peers != nil)
	s.apply()
	return s, nil
}

// apply passes the records to the pools. The caller holds s.mu.
func (s *Service) apply() {
	if s.joining {
		s.cfg.Pools.SetPaused(func(Backend) bool { return true })
		return
	}
	s.cfg.Pools.SetPaused(s.records.paused)
}

func (s *Service) current() records {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.records
}

// merge applies the records that are later than the node's own.
func (s *Service) merge(others records) {
	s.mu.Lock()
	defer s.mu.Unlock()
	merged := s.records.with(others, s.cfg.Pools.Members())
	merged.applyFleet(s.cfg.Region)
	merged.dropReplacedLimits(s.scopeName(fanout.Node))
	if maps.Equal(merged, s.records) {
		return
	}
	for key, r := range merged {
		if r != s.records[key] && !strings.HasPrefix(key, limitPrefix) {
			s.cfg.Logger.Info("backend override changed", "backend", key, "paused", r.Paused)
		}
	}
	s.records = merged
	s.apply()
	chans.Notify(s.changed)
}

// Selection is the backends that an operator has named.
type Selection struct {
	// ByAddress is set if the name is a host or a URL of the backends.
	ByAddress bool

	keys []string
}

// Empty reports whether no backend is selected.
func (sel Selection) Empty() bool { return len(sel.keys) == 0 }

// InFleet returns a selection whose change also records that it was meant for all regions.
func (sel Selection) InFleet() Selection {
	keys := slices.Clone(sel.keys)
	for _, key := range sel.keys {
		keys = append(keys, key+fleetSuffix)
	}
	sel.keys = keys
	return sel
}

// Select returns the backends with a name, or else those at that address. pool may be "" for all pools.
func (s *Service) Select(pool, name string) Selection {
	var named, addressed []string
	for _, b := range s.cfg.Pools.Members() {
		if pool != "" && b.Pool != pool {
			continue
		}
		if key := b.keyByName(name); key != "" {
			named = append(named, key)
		}
		if key := b.keyByAddress(name); key != "" {
			addressed = append(addressed, key)
		}
	}
	for key, r := range s.current() { // a paused backend may have left its pool
		inPool, backend, _ := strings.Cut(key, "/")
		if r.Paused && backend == name && (pool == "" || pool == inPool) {
			named = append(named, key)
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

func (s *Service) setInCluster(ctx context.Context, sel Selection, paused bool) error {
	changes, at := make(records), s.current().nextTime(time.Now())
	for _, key := range sel.keys {
		changes[key] = record{Paused: paused, At: at}
	}
	s.merge(changes)
	s.exchange(context.WithoutCancel(ctx))
	return s.save(ctx, writeTimeout)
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
func (s *Service) draining(b Backend, rs records) int {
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
		v.InFlight += r.InFlight[b.key()]
	}
	counted := s.cfg.Peers == nil || s.reported.latest(b) == s.records.latest(b)
	v.State = stateDraining
	if counted && v.InFlight == 0 {
		v.State = statePaused
	}
	return v
}
