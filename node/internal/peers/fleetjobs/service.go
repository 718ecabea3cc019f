package fleetjobs

import (
	"context"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/groups"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/operations"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/resultbody"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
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

// Intake creates the reruns of this node's jobs.
type Intake interface {
	Redrive(ctx context.Context, id job.ID) (intake.Receipt, error)
	// RedriveEdited is Redrive with a request that edit has changed. With again, it returns no duplicate.
	RedriveEdited(ctx context.Context, id job.ID, again bool, edit func(*job.Request) error) (intake.Receipt, error)
}

// Webhooks changes the webhook deliveries of this node.
type Webhooks interface {
	Drop(ctx context.Context, id job.ID) error
	Redeliver(ctx context.Context, id job.ID, edit func(*job.Request) error) error
	// Lock keeps a job from returning to its owner before its redrive has marked it.
	Lock(ctx context.Context, id job.ID) (unlock func())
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
	Jobs     Jobs
	Watch    *JobWatch
	Webhooks Webhooks
	// Cancel cancels a job of this node and returns the job. For a job that has finished in another way, Cancel returns
	// the job and a Conflict fault. If Cancel is nil, cancellations are rejected.
	Cancel func(ctx context.Context, id job.ID) (job.Snapshot, error)
	// Delete deletes finished jobs of this node, given with their idempotency keys. It skips a job that has work left.
	// If Delete is nil, deletions are rejected.
	Delete func(ctx context.Context, jobs map[job.ID]job.Key) error
	// DeleteAnswers deletes the responses that pages could resume from deleted jobs. It may be nil.
	DeleteAnswers func(deleted map[job.ID]bool)
	// KeptKeys is nil if the store keeps no idempotency key without its job.
	KeptKeys KeptKeys
	// ResultBodies has the large results of Jobs. It may be nil.
	ResultBodies *resultbody.Source
	// Standing returns the queue position of e, or false if e is not waiting in a queue.
	Standing func(ctx context.Context, e job.Entry) (apiwire.Standing, bool, error)
	// Delivery gives the retries of a job that sets none. It may be nil.
	Delivery delivery.Source
	// Live returns the state in memory of an unfinished job. If it is nil, jobs are shown without their progress.
	Live func(j *job.Job) progress.Live

	// Groups is nil if the store has no index of groups.
	Groups *groups.Service

	// Operations stores the changes that miss a node. It may be nil. AllHaveOperations, which it requires, reports
	// whether every node that responds can do that.
	Operations        *operations.Service
	AllHaveOperations func() bool
	// Peers reaches the other members and regions for a request with a scope. If nil, a scope covers only this node.
	Peers *fanout.Peers
	// MovesJobs reports whether a job may have just gone to another member. It may be nil.
	MovesJobs func() bool
	// Regions reaches the other regions; nil: there are none.
	Regions *redirect.Router
	// Region is the node's own region. It is required with Regions.
	Region string

	// The remaining fields are zero without replication.

	// NodeID names this node among the skipped ones while its copies lack a cancellation.
	NodeID string
	// Unrestored returns this node's ID while it may have jobs to restore.
	Unrestored func() string
	// CheckAbsent returns a fault if a job that no node has found may have a copy.
	CheckAbsent func(ctx context.Context, id job.ID) error
	// AbsentWithCopies returns the former members whose jobs have only their copies.
	AbsentWithCopies func() []string
	// ConfirmCancelled returns a fault until a job's copy has its cancellation.
	ConfirmCancelled func(ctx context.Context, j *job.Job) error
	// CheckRestored returns a fault if this node has yet to restore a job. RerunsOf returns the reruns that an absent
	// member has made of jobs, by the ID of the original, and whether those are all. Both are nil with Valkey.
	CheckRestored func(ctx context.Context, id job.ID) error
	RerunsOf      func(ctx context.Context, node string, ids []job.ID) (reruns map[job.ID]job.ID, known bool)
	// Orphan returns a job from its copy while no running node has the job.
	Orphan func(ctx context.Context, id job.ID) (job.Snapshot, bool)
}

// Config configures a Service.
type Config struct {
	Deps
	// Cluster is nil outside a cluster.
	Cluster Cluster
	// Moves is nil if no job can move between regions.
	Moves  Moves
	Intake Intake
	// Hub closes its channel when the node ends its clients' waits, before it stops.
	Hub interface{ Closed() <-chan struct{} }
	// Memory and Decoding limit the results that the node holds and decodes for its clients.
	Memory   bodymem.Budget
	Decoding *contentcoding.Limiter
	// Failures logs the errors that a Service reports only as a message.
	Failures *ratelog.Alarm
}

// Service reaches the jobs of all nodes. It is safe for concurrent use.
type Service struct {
	cfg Config
	// redriving is a one-slot semaphore for redrives by filter, so that two of them do not rerun the same job.
	redriving     chan struct{}
	redrivePlan   redrivePlan // guarded by redriving
	redriveClaims sync.Map    // has the IDs of the jobs that claimRedrive has claimed
}

// New returns a Service. It starts no goroutines.
func New(c Config) *Service {
	return &Service{cfg: c, redriving: make(chan struct{}, 1)}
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
