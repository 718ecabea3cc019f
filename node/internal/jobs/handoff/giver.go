package handoff

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Offerer is the part of the job store that tracks which jobs have been offered to which peer.
type Offerer interface {
	Offer(ctx context.Context, peer string, work []store.Handed) ([]store.Handed, error)
	Offers(ctx context.Context) iter.Seq2[store.Offered, error]
	Keep(ctx context.Context, peer string, work []store.Handed) ([]store.Handed, error)
	Forget(ctx context.Context, peer string, work []store.Handed) error
}

// Peer is another node.
type Peer struct {
	ID      string
	Address string // base URL without a trailing slash
}

// Peers is the Giver's view of the other nodes in the cluster. It must be safe for concurrent use.
type Peers interface {
	// Owner returns the next owner of the job's tenant, or false if there is none. It excludes this node and the peers in tried,
	// which accept no jobs at present. If the cluster keeps a shared ownership record, Owner replaces a peer in tried there. It
	// must not otherwise penalize those peers, which continue to serve their own tenants.
	Owner(ctx context.Context, j *job.Job, tried []string) (Peer, bool)
	// Anybody reports whether any other node is eligible to own tenants.
	Anybody() bool
	// Member returns the node with the given ID, or false if it is not a member at present.
	Member(id string) (Peer, bool)
}

// GiverConfig configures a Giver. A field is required unless its comment gives a meaning for the zero value.
type GiverConfig struct {
	Store Offerer
	// Unfinished iterates over the stored jobs and pending deliveries that can be handed off.
	Unfinished func(ctx context.Context) iter.Seq2[store.Handed, error]
	// Finished iterates over copies of the jobs that have no work left and have not expired. With nil, Drain copies none.
	Finished func(ctx context.Context) iter.Seq2[store.Handed, error]
	// Copied is called, possibly concurrently, with the finished jobs that a peer has confirmed. It may be nil.
	Copied func([]store.Handed)
	// Payload reads the whole result of such a job. With nil, a copy has only the start of its result.
	Payload func(ctx context.Context, id job.ID) ([]byte, error)
	// Recipient is required with Finished. It is like Peers.Owner, but never takes a tenant away from a peer in tried.
	Recipient func(ctx context.Context, j *job.Job, tried []string) (Peer, bool)
	Peers     Peers
	// Lines are the queues to which Resume returns reclaimed jobs.
	Lines Lines
	// Backlog returns the number of unfinished jobs in the node's queues. Without Release, a handoff does not reduce that number.
	Backlog func() int
	// Release removes a job that Drain has handed off from Backlog, as Lines.Release does. It may be nil.
	Release func(store.Handed)
	// Holds lists the jobs that must stay because the node is still working on them. It may be nil.
	Holds *Holds
	// Abort ends the attempts that are still in flight when Drain has handed off all other work. It reports whether there were
	// any, and Drain then hands off their jobs too. With nil, those jobs stay.
	Abort func() bool
	// Transport sends the batches.
	Transport http.RoundTripper
	// Unsent reports whether an error from Transport proves that the peer received none of the request. After any other error the
	// batch is in doubt. If Unsent is nil, no error counts as proof.
	Unsent func(error) bool
	// Sign signs a request for the node with the ID to. If it is nil, requests are not signed.
	Sign func(r *http.Request, to string, body []byte)
	// BatchJobs and BatchBytes limit the size of a batch. 0 means 512 jobs and 1 MiB. A larger job is sent in a batch of its own.
	BatchJobs  int
	BatchBytes int
	// AnswerTimeout is how long to wait for a peer's response to a batch. 0 means 10 s.
	AnswerTimeout time.Duration
	// Patience is how long Resume waits for a peer to resolve in-doubt jobs before it reclaims them. 0 means 10 min. A shorter
	// value runs those jobs sooner, at a higher risk that the absent peer runs them too.
	Patience time.Duration
	Metrics  *Metrics // nil disables metrics
	Logger   *slog.Logger
}

const (
	defaultJobs     = 512
	defaultBytes    = 1 << 20
	defaultTimeout  = 10 * time.Second
	defaultPatience = 10 * time.Minute

	// firstPause and maxPause bound the backoff between passes.
	firstPause, maxPause = 100 * time.Millisecond, 2 * time.Second
	// recordTimeout is how long each of the two store writes that record a peer's verdicts may outlive the drain's context.
	// Both must finish before the stopping node closes its store.
	recordTimeout = time.Second
)

// Giver is the sending side of a handoff. Drain must not run concurrently with Resume or Move.
type Giver struct {
	GiverConfig
	codec codec
	// sem is a one-slot semaphore that keeps Resume from the offers of a Move in progress. It guards doubtAt.
	sem     chan struct{}
	doubtAt time.Time // when a Move last left jobs in doubt
}

func (g *Giver) lock() (unlock func()) {
	g.sem <- struct{}{}
	return func() { <-g.sem }
}

// NewGiver returns a Giver. An error indicates a bug in this package.
func NewGiver(c GiverConfig) (*Giver, error) {
	c.BatchJobs = cmp.Or(c.BatchJobs, defaultJobs)
	c.BatchJobs = min(c.BatchJobs, MaxJobs)
	c.BatchBytes = cmp.Or(c.BatchBytes, defaultBytes)
	c.AnswerTimeout = cmp.Or(c.AnswerTimeout, defaultTimeout)
	c.Patience = cmp.Or(c.Patience, defaultPatience)
	if c.Metrics == nil {
		c.Metrics = NewMetrics(nil)
	}
	w, err := newCodec()
	return &Giver{GiverConfig: c, codec: w, sem: make(chan struct{}, 1)}, err
}

// Report counts the outcomes of a Drain.
type Report struct {
	Handed int // jobs transferred to peers
	Left   int // jobs that stay for the next start
	Doubt  int // jobs that a peer may have received; the next start asks that peer
	Copied int // finished jobs copied to peers
}

// offered returns the offered jobs, grouped by peer ID.
func (g *Giver) offered(ctx context.Context) (map[string][]store.Handed, error) {
	all := make(map[string][]store.Handed)
	for o, err := range g.Store.Offers(ctx) {
		if err != nil {
			return nil, err
		}
		all[o.Peer] = append(all[o.Peer], o.Handed)
	}
	return all, nil
}
