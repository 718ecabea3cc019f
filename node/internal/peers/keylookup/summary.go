package keylookup

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/digests"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// maxAdded is how many tenants a summary lists as changes. A peer that is further behind gets the whole filter.
	maxAdded = 1 << 14
	// The pause between two scans of the store is scanPauseFactor times as long as a scan, and at least minScanPause.
	scanPauseFactor = 200
	minScanPause    = time.Minute
	// After Rescan, two scans follow with these shorter pauses.
	rescanPauseFactor = 20
	minRescanPause    = 2 * lookupTimeout
	scanPage          = 256
)

// cursor identifies a version of a node's summary.
type cursor struct {
	Generation uint64 `json:"generation"`
	Added      int    `json:"added"`
}

// update brings a copy of a summary to the version At. It is zero until the node has scanned its store.
type update struct {
	At cursor `json:"at"`
	// Filter replaces the copy. Without it, Added extends the copy.
	Filter filter   `json:"filter,omitempty"`
	Added  []tenant `json:"added,omitempty"`
	// Members is the digest of the node's member list from before it read the summary.
	Members uint64 `json:"members,omitempty"`
}

// summary is the set of tenants whose idempotency keys this node can hold. A tenant enters it before its job is stored,
// and leaves it when a scan finds only jobs whose keys are free.
type summary struct {
	scanned chan struct{} // closed when the first scan ends
	rescans atomic.Int32  // how many scans follow a short pause

	mu      sync.Mutex // guards the fields below
	tenants filter
	// generation is random, and changes whenever added starts over. It is 0 until the first scan ends.
	generation uint64
	added      []tenant
	// used holds the tenants that were passed to add since the last scan began.
	used filter
	// recent holds the new tenants that a peer's valid copy may lack, and settled holds the others. Only a match in settled saves the
	// announcement: a false match in tenants may be due to bits that some copies lack.
	recent  map[tenant]newTenant
	settled filter
}

// newTenant is the state of a tenant that has just entered the summary.
type newTenant struct {
	announced bool
	until     time.Time // when all copies without the tenant have expired
}

func newSummary() *summary {
	return &summary{
		scanned: make(chan struct{}), tenants: newFilter(), used: newFilter(), recent: make(map[tenant]newTenant), settled: newFilter(),
	}
}

// add adds a tenant, and reports whether it has yet to be announced.
func (s *summary) add(t tenant) (unannounced bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used.add(t)
	if state, ok := s.recent[t]; ok {
		return !state.announced
	}
	if s.settled.has(t) {
		return false
	}
	s.tenants.add(t)
	s.recent[t] = newTenant{until: time.Now().Add(copyTTL)}
	s.logAdded(t)
	return true
}

// lacks reports whether the node certainly has no job of a tenant.
func (s *summary) lacks(t tenant) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.generation != 0 && !s.tenants.has(t)
}

func (s *summary) logAdded(t tenant) {
	switch {
	case s.generation == 0:
	case len(s.added) < maxAdded:
		s.added = append(s.added, t)
	default:
		s.nextGeneration()
	}
}

func (s *summary) nextGeneration() { s.generation, s.added = rand.Uint64()|1, nil }

// markAnnounced records that every peer knows of the tenants, or can learn of them from their witnesses.
func (s *summary) markAnnounced(tenants ...tenant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range tenants {
		if state, ok := s.recent[t]; ok {
			s.recent[t] = newTenant{announced: true, until: state.until}
		}
	}
}

// settle moves the new tenants that every valid copy has by now to settled.
func (s *summary) settle(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for t, state := range s.recent {
		if now.After(state.until) {
			s.settled.add(t)
			delete(s.recent, t)
		}
	}
}

// since returns the update for a copy at the given version. It waits briefly for the first scan, so that peers get a small
// store's summary with their first probe.
func (s *summary) since(c cursor) *update {
	select {
	case <-s.scanned:
	case <-time.After(announceTimeout):
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	u := &update{At: cursor{s.generation, len(s.added)}}
	switch {
	case s.generation == 0:
	case c.Generation == s.generation && c.Added >= 0 && c.Added <= len(s.added):
		u.Added = slices.Clone(s.added[c.Added:])
	default:
		u.Filter = slices.Clone(s.tenants)
	}
	return u
}

// rebuild replaces the summary with the tenants in the store. It keeps those that were used since the previous scan began, because
// their jobs may be stored too late for this one.
func (s *summary) rebuild(ctx context.Context, addStored func(context.Context, filter) error) error {
	s.mu.Lock()
	next := s.used
	s.used = newFilter()
	s.mu.Unlock()

	err := addStored(ctx, next)

	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.used.merge(next)
		return err
	}
	next.merge(s.used)
	if s.generation == 0 {
		close(s.scanned)
		s.settled.merge(next)
	}
	s.settled.intersect(next)
	if s.generation == 0 || !bytes.Equal(next, s.tenants) {
		s.tenants = next
		s.nextGeneration()
	}
	return nil
}

// Index is a store that can find the jobs which hold idempotency keys without reading the others.
type Index interface {
	store.Indexer
	Left(ctx context.Context) iter.Seq2[job.ID, error]
	Offers(ctx context.Context) iter.Seq2[store.Offered, error]
}

// addStored adds to f the tenants of the jobs that may hold a key, or are within their minimum retention. Package
// duplicates also looks for the latter by ID. Each step finds the jobs that have left the previous one meanwhile.
func (s *Service) addStored(ctx context.Context, f filter) error {
	for _, key := range s.submissions.inProgress() {
		f.add(tenantOf(key))
	}
	if s.Index == nil {
		return addListed(ctx, s.Store, f)
	}
	before := addOffered(ctx, s.Index, f)
	for id, err := range s.Index.Left(ctx) {
		var found job.Snapshot
		if err == nil {
			found, err = s.Store.Get(ctx, id)
		}
		if err == nil {
			addJob(f, found)
		} else if !store.MovedOn(err) {
			return err
		}
	}
	after, now := addOffered(ctx, s.Index, f), time.Now().UnixMilli()
	for d, err := range s.Index.Digests(ctx) {
		if err != nil {
			return err
		}
		if !d.Attached && (max(d.KeyUntil, d.MinExpiry) > now || d.Webhook == job.WebhookPending) {
			f.add(tenant(d.Tenant))
		}
	}
	for k, err := range digests.KeptKeys(ctx, s.Index) {
		if err != nil {
			return err
		}
		f.add(tenant(k.Tenant))
	}
	return cmp.Or(before, after)
}

func addOffered(ctx context.Context, jobs Index, f filter) error {
	for o, err := range jobs.Offers(ctx) {
		if err != nil {
			return err
		}
		addJob(f, o.Snapshot())
	}
	return nil
}

func addJob(f filter, s job.Snapshot) {
	if !s.Job.Request.Attached {
		f.add(appendTenants(make([]tenant, 0, 2), s.Job, &s.State)...)
	}
}

// addListed adds the tenants of all jobs to f. A store without an index keeps no history.
func addListed(ctx context.Context, jobs Store, f filter) error {
	for q := (store.Query{Limit: scanPage}); ; {
		page, err := jobs.List(ctx, q)
		if err != nil {
			return err
		}
		for _, found := range page.Jobs {
			addJob(f, found)
		}
		if q.Before = page.Next; q.Before.IsZero() {
			return nil
		}
	}
}

// Rescan removes the tenants whose jobs have left the store from the summary, within about 20 s.
func (s *Service) Rescan() { s.summary.rescans.Store(2) }

// scan rebuilds the node's summary at the start, and then from time to time, until ctx ends.
func (s *Service) scan(ctx context.Context) {
	s.awaitRestored(ctx)
	for ctx.Err() == nil {
		began := time.Now()
		if err := s.summary.rebuild(ctx, s.addStored); err != nil && ctx.Err() == nil {
			s.Logger.WarnContext(ctx, "failed to list the tenants in the store", "error", err)
		}
		took := time.Since(began)
		due := time.Now().Add(max(minScanPause, scanPauseFactor*took))
		for ctxtime.Sleep(ctx, max(minRescanPause, rescanPauseFactor*took)) && time.Now().Before(due) {
			if s.summary.rescans.Load() > 0 {
				s.summary.rescans.Add(-1)
				break
			}
		}
	}
}
