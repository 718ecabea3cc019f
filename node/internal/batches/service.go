package batches

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/batches/space"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Retention is how long files and results are kept at most.
const Retention = 30 * 24 * time.Hour

// Routes is the part of *routes.Service that a Service uses.
type Routes interface {
	UserLimit(j *job.Job) (waitreason.Reason, error)
	Routes() routing.Table
	Do(ctx context.Context, route *routing.Route, client routes.Client, sub intake.Submission) (routes.Result, error)
}

// Peers reaches the other members of the cluster.
type Peers interface {
	PeerIDs() []string
	// Unaccounted returns the members that may have work: those of failed that are not cleared, and those that are away.
	Unaccounted(failed []string) []string
	Post(ctx context.Context, id, path string, body []byte) ([]byte, error)
}

// Config holds the dependencies of a Service.
type Config struct {
	Records Records
	Routes  Routes
	Peers   Peers // nil without a cluster
	IDs     job.IDs
	// Admit returns a fault if the node has no room for so many bytes.
	Admit func(bytes int64) error
	// Space returns the room in the node's store, on its volume and in Valkey.
	Space func() space.Readings
	// Path is where the store is, for the log.
	Path string
	// Suspend keeps a queued job from starting, or allows it to start again.
	Suspend func(lane job.Lane, id job.ID, suspend bool)
	// Memory is the budget for request bodies. It may be nil.
	Memory bodymem.Budget
	// MemoryBytes is the size of Memory, or 0 for no limit.
	MemoryBytes int64
	// Cancel cancels a job unless it is running.
	Cancel func(ctx context.Context, id job.ID) (job.Snapshot, error)
	// Withdraw is like Cancel, but discards the job and frees its idempotency key.
	Withdraw func(ctx context.Context, id job.ID) (job.Snapshot, error)
	// Revoked reports whether a user has lost the last token since a time in Unix ms. It may be nil.
	Revoked func(user string, since int64) bool
	// ClaimRoute records that this node runs a batch of a route. It is nil without a cluster.
	ClaimRoute func(route string, createdAt time.Time)
	// Leaving reports whether the batches of a route are about to move to another region. It may be nil.
	Leaving func(ctx context.Context, route string) bool
	// Forecast predicts how the backlog of a target drains.
	Forecast func(target string) pace.Forecast
	Logger   *slog.Logger
}

// Service stores files and runs batches. Any node of a cluster can serve any call. Its errors are faults, errors of the store or
// errors of the caller's reader or writer. It is safe for concurrent use.
type Service struct {
	Config
	cleanupDue chan struct{}
	running    sync.WaitGroup // the drivers
	driving    context.Context
	stop       context.CancelFunc // ends driving
	startErr   error              // set by Start
	usage      usage

	holdMu  sync.Mutex             // guards held
	held    map[heldLines][]job.ID // the lines that are suspended for lack of space
	holdLog ratelog.Limiter

	mu      sync.Mutex         // guards drivers, and orders the start of a driver against stop
	drivers map[string]*driver // by the batch's ID
}

// New returns a Service.
func New(c Config) *Service {
	s := &Service{Config: c, cleanupDue: make(chan struct{}, 1), drivers: make(map[string]*driver)}
	s.held = make(map[heldLines][]job.ID)
	s.driving, s.stop = context.WithCancel(context.Background())
	return s
}

// Start continues the batches in the store. The node must call it before it starts any job, because it waits until the drivers have
// applied the routes and tokens, which a restart may have changed, to the queued lines.
func (s *Service) Start() {
	ctx, cancel := context.WithTimeout(s.driving, firstReviewTimeout)
	defer cancel()
	var started []*driver
	for h, err := range s.localHeaders(s.driving, job.ID{}) {
		if s.startErr = err; err != nil {
			return
		}
		s.Joined(h.Job)
		if d := s.driver(h.Job.Request.KeyName); d != nil {
			started = append(started, d)
		}
	}
	for _, d := range started {
		select {
		case <-d.reviewed:
		case <-d.done:
		case <-ctx.Done():
		}
	}
}

// Run deletes the data of deleted objects until ctx ends, and then stops the drivers. It fails if Start could not read the store.
func (s *Service) Run(ctx context.Context) error {
	defer s.Stop()
	if s.startErr != nil {
		return s.startErr
	}
	s.cleanUpUntilDone(ctx)
	return nil
}

// Stop ends the drivers and waits for them. The node must call it before it hands off its jobs, so that a peer gets a batch's
// latest progress.
func (s *Service) Stop() {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	s.running.Wait()
}

// Joined starts a driver if a job that has entered the store is the header of a batch.
func (s *Service) Joined(j *job.Job) {
	if !isRunningHeader(j) {
		return
	}
	id := j.Request.KeyName
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.drivers[id]; d != nil {
		d.rejoined = true
	} else if s.driving.Err() == nil {
		d = newDriver(s, id)
		s.drivers[id] = d
		s.running.Go(func() { s.drive(d) })
	}
}

// drive runs a driver until its batch has ended or left the node.
func (s *Service) drive(d *driver) {
	defer close(d.done)
	for again := true; again; {
		d.run(s.driving)
		s.mu.Lock()
		again, d.rejoined = d.rejoined, false
		if !again {
			delete(s.drivers, d.id)
		}
		s.mu.Unlock()
	}
}

// Running returns the number of batches that this node runs.
func (s *Service) Running() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.drivers)
}

// driver returns the driver of a batch, or nil.
func (s *Service) driver(id string) *driver {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.drivers[id]
}

// Finished passes the end of a line's job to the driver of its batch. It does not block.
func (s *Service) Finished(ended job.Snapshot) {
	s.countStored(ended)
	line := ended.Job.Request.BatchLine
	if d := s.driver(line.Batch); d != nil {
		d.mu.Lock()
		d.finished = append(d.finished, line.Number)
		d.mu.Unlock()
		chans.Notify(d.wake)
	}
}
