package fleetjobs

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/progress"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// Jobs reads the jobs stored on this node.
type Jobs interface {
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
	List(ctx context.Context, q store.Query) (store.Page, error)
}

// Cluster reaches the other members.
type Cluster interface {
	fanout.Getter
	// PostAndRead sends a JSON request to a member, and returns the result of read for the response.
	PostAndRead(ctx context.Context, id, path string, body []byte, read func(status int, body io.Reader) error) error
	// Ready returns a fault until the node knows the members.
	Ready() error
	// PeerIDs returns the IDs of the other members.
	PeerIDs() []string
	// Away returns the members, other than the present ones, that may have unfinished work, or with results any job.
	Away(ctx context.Context, present []string, results bool) []string
	// AllRespond reports whether no member is known to be unreachable or silent.
	AllRespond() bool
	// ToHolder forwards a request about a job that is not on this node. It returns 0 if no node has the job.
	ToHolder(w http.ResponseWriter, r *http.Request, id job.ID) int
}

// Moves reports how jobs have moved between regions.
type Moves interface {
	// Moving reports whether a lookup can miss a job because it is moving between regions.
	Moving() bool
	// MovedWithin reports whether jobs have lately moved between regions.
	MovedWithin(d time.Duration) bool
	// Receivers returns the regions that have lately got jobs of this one, and a time before which those were accepted.
	Receivers(within time.Duration) (regions []string, acceptedBefore time.Time)
	// Tags returns the tags of the nodes in this region and in another.
	Tags(otherRegion string) (ours, theirs map[job.NodeTag]bool)
}

// Deps holds the dependencies that the node's features set. A field is required unless its comment describes the zero
// value.
type Deps struct {
	Jobs Jobs
	// Delivery gives the retries of a job that sets none. It may be nil.
	Delivery delivery.Source
	// Live returns the state in memory of an unfinished job. If it is nil, jobs are shown without their progress.
	Live func(j *job.Job) progress.Live

	// Peers reaches the other members and regions for a request with a scope. If nil, a scope covers only this node.
	Peers *fanout.Peers
	// MovesJobs reports whether a job may have just gone to another member. It may be nil.
	MovesJobs func() bool
	// Regions reaches the other regions; nil: there are none.
	Regions *redirect.Router
	// Region is the node's own region. It is required with Regions.
	Region string

	// The remaining fields are nil without replication.

	// Unrestored returns this node's ID while it may have jobs to restore.
	Unrestored func() string
}

// Config configures a Service.
type Config struct {
	Deps
	// Cluster is nil outside a cluster.
	Cluster Cluster
	// Moves is nil if no job can move between regions.
	Moves Moves
}

// Service reaches the jobs of all nodes. It is safe for concurrent use.
type Service struct {
	cfg Config
}

// New returns a Service. It starts no goroutines.
func New(c Config) *Service {
	return &Service{cfg: c}
}

// Origin describes the sender of a request. The zero value is a client without a user token.
type Origin struct {
	// Peer is set if another node has sent the request. That node asks the other regions itself.
	Peer bool
	// Header holds the client's headers that go with a request about one job to the node that has it.
	Header http.Header
	// Confinement holds the headers that mark the request of a user token in another region.
	Confinement http.Header
}

func (s *Service) otherRegions() exchange.Regions { return exchange.Regions{Router: s.cfg.Regions} }

// checkMembers returns a fault if a scope covers the other members, and the node does not know them yet.
func (s *Service) checkMembers(scope fanout.Scope) error {
	if s.cfg.Cluster == nil || scope == fanout.Node {
		return nil
	}
	return s.cfg.Cluster.Ready()
}
