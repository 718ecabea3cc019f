// Package keylookup finds the job of an idempotency key on the other nodes of a cluster.
//
// A tenant's owner does not always have all of the tenant's jobs: it may have handed them off before a restart, another node may
// have accepted jobs in its absence, or it may have just joined. Before a node accepts a key that its own store lacks, it
// therefore asks the peers that have jobs of the same user. The key stays with its job and expires with it, so nothing is stored.
//
// A peer that does not respond is skipped, because a cluster prefers a duplicate job to a rejected client. See
// docs/internals/cluster.md.
package keylookup

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/intake"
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
	// Draining reports whether the node is shutting down.
	Draining func() bool
	Logger   *slog.Logger
}

// Service sends a node's lookups and serves those of its peers at Path. It is safe for concurrent use.
type Service struct {
	Config
	started int64 // in Unix ms; identifies the process
	users   *userTable
	silent  sync.Map // IDs of the peers whose last lookup failed, and whether it timed out
}

// New returns a Service.
func New(c Config) *Service {
	return &Service{Config: c, started: time.Now().UnixMilli(), users: newUserTable()}
}

// Find returns the job that has the request's key on a peer, or nil. Peers that look up the key are asked to retry until the
// caller calls done, so two nodes cannot both accept it. Find returns a fault if a peer is accepting the key right now.
func (s *Service) Find(ctx context.Context, r *job.Request) (_ *intake.Remote, done func(), _ error) {
	key := r.Key()
	cached, done := s.users.begin(key)
	known := cached.load()
	got := s.ask(ctx, key, known)
	// Jobs move only while a node drains. They may have moved to a peer that was not asked, or that had already responded.
	if got.job == nil && (got.draining || known != nil && got.differs(known)) {
		got = s.ask(ctx, key, nil)
	}
	switch {
	case got.job != nil:
		return &intake.Remote{ID: got.job.ID, Status: got.job.Status, Mismatch: got.job.Payload != r.Payload(), Cancelled: got.job.Cancelled}, done, nil
	case got.busy:
		return nil, done, &fault.Error{
			Kind: fault.Unavailable, Detail: "another node is accepting a job with this idempotent_key", RetryAfter: time.Second,
		}
	}
	if key.Scope == job.ScopeUser && got.differs(known) {
		cached.store(got.holders)
	}
	return nil, done, nil
}

// holders maps a peer's ID to response.Holder, or to unknownHolder. It is not modified once it is cached.
type holders map[string]int64

// unknownHolder stands for a peer that did not respond.
const unknownHolder = -1

// round is the combined response of the peers.
type round struct {
	job            *foundJob
	busy, draining bool
	holders        holders
}

// differs reports whether a peer has joined, left, restarted, or gained or lost the user's jobs.
func (r round) differs(known holders) bool { return !maps.Equal(r.holders, known) }

// ask looks up a key at all peers in parallel, except those that are known to have no job of the user.
func (s *Service) ask(ctx context.Context, key job.Key, known holders) round {
	got := round{holders: make(holders)}
	var mu sync.Mutex // guards got
	var asking sync.WaitGroup
	for _, id := range s.Peers.PeerIDs() {
		record := func(resp response) {
			mu.Lock()
			defer mu.Unlock()
			got.holders[id], got.busy, got.draining = resp.Holder, got.busy || resp.Busy, got.draining || resp.Draining
			if resp.Job != nil && (got.job == nil || resp.Job.Status.Ended()) { // a job that is being handed off has two copies
				got.job = resp.Job
			}
		}
		if holder, ok := known[id]; ok && holder == 0 {
			record(response{})
		} else {
			asking.Go(func() { record(s.askPeer(ctx, id, key)) })
		}
	}
	asking.Wait()
	return got
}
