package holder

import (
	"context"
	"io"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Config configures a Service.
type Config struct {
	// Self needs an ID and an address.
	Self cluster.Member
	FS   vfs.FS
	Dir  string
	// MaxBytes limits the copies that this node holds, unless it is 0. The free space of the disk limits them too.
	MaxBytes int64
	// Replication configures the node's Replicator. Its Keys must be empty, because a holder adopts the copies.
	Replication replication.Config
	Logger      *slog.Logger
}

// Cluster is the node's cluster.
type Cluster interface {
	Members() []cluster.Member
	Settled() error
	AwaitMembers(ctx context.Context)
	// Gossips reports whether a member responds to a ping of the gossip.
	Gossips(id string) bool
	StreamTo(ctx context.Context, m cluster.Member, path string, body []byte, read func(io.Reader) error) error
}

// Node holds the parts of the node that are built on top of the replicated store.
type Node struct {
	Cluster Cluster
	Census  *census.Table
	// Responds reports whether a member has responded to its latest lookup or probe.
	Responds func(id string) bool
	Draining func() bool
	// StaysLocal reports whether a job's remaining work goes to an address of its own machine.
	StaysLocal func(store.Handed) bool
}

// Service is a node's part in the copies on peers. It is safe for concurrent use.
type Service struct {
	cfg        Config
	node       Node
	replicator *replication.Replicator
	store      copyStore
	companions []Companion

	own   ownState
	table table
	fence fence
	// surveyed is closed after the first survey, and wake requests another.
	surveyed, wake chan struct{}
	// informed ends once that survey has the reports of the members that do not hang.
	informed     context.Context
	markInformed context.CancelFunc
	// takeovers holds the IDs of the wards whose automatic takeover is running.
	takeovers  sync.Map
	diskBytes  atomic.Int64
	failureLog ratelog.Limiter
}

// Open returns a Service that has contacted no member yet. If the disk is full or damaged, the node holds no copies
// until that changes.
func Open(c Config) (*Service, error) {
	s := &Service{cfg: c, surveyed: make(chan struct{}), wake: make(chan struct{}, 1)}
	s.store = copyStore{fs: c.FS, dir: c.Dir, logger: c.Logger, purges: purge.NewSchedule()}
	s.fence.wake, s.fence.startedAt = make(chan struct{}, 1), time.Now()
	s.informed, s.markInformed = context.WithCancel(context.Background())
	s.table.init()
	var err error
	if s.replicator, err = replication.New(c.Replication, place{s}, group{s}); err != nil {
		return nil, err
	}
	if err := s.store.openWithRoom(); err != nil {
		c.Logger.Warn("the node cannot keep copies of other nodes", "path", c.Dir, "error", err)
	}
	s.measureRoom()
	s.loadOwn()
	s.registerMetrics(c.Replication.Registerer)
	return s, nil
}

// Replicator returns the Replicator that uses this Service. Its Run also runs the Service.
func (s *Service) Replicator() *replication.Replicator { return s.replicator }

// Connect must be called before Replicator.Start.
func (s *Service) Connect(n Node) { s.node = n }

// Attach implements Roster.
func (s *Service) Attach(c Companion) { s.companions = append(s.companions, c) }

// Close stops the Replicator, and closes the copies.
func (s *Service) Close() {
	s.replicator.Close()
	s.store.close()
}

// DiskBytes returns the disk space of the copies that this node holds.
func (s *Service) DiskBytes() int64 { return s.diskBytes.Load() }

// measureRoom gives the copies a third of the space that nothing else uses. They therefore shrink as the node's own
// store grows, and are gone before the disk is full.
func (s *Service) measureRoom() {
	s.diskBytes.Store(s.store.usage())
	room := int64(math.MaxInt64 / 2)
	if space, err := s.cfg.FS.GetDiskUsage(s.cfg.FS.PathDir(s.cfg.Dir)); err == nil {
		room = (int64(space.AvailBytes) + s.DiskBytes()) / 3
	}
	if s.cfg.MaxBytes > 0 {
		room = min(room, s.cfg.MaxBytes)
	}
	s.store.room.Store(room)
}

func (s *Service) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { s.store.run(ctx, s.measureRoom, s.replicator.StaleAfter()) })
	running.Go(func() { s.releaseSuspended(ctx) })
	s.keepSurveying(ctx, &running)
}

// takeoverTime is how long a lease must have lapsed before its ward is taken over.
func (s *Service) takeoverTime() time.Duration { return s.cfg.Replication.Takeover }
