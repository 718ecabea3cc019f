package failover

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/keylookup"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/regionkeys"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Regions with automatic failover share their idempotency keys. Any other region keeps its own, except that the keys
// of a region that has received jobs count everywhere for KeyTTL, because the clients of those jobs may turn anywhere.
//
// A node asks another region about a key only if package regionkeys has a record of it, or may lack one.

const keyPath = "/internal/regions/key"

// sharedBefore is regionkeys.Config.SharedBefore.
func (s *Service) sharedBefore() (before int64) {
	if s.automatic() {
		return math.MaxInt64
	}
	for _, r := range s.Records.all() {
		switch {
		case r.To != s.Region || !r.movedWithin(s.KeyTTL):
		case r.vacated() && !r.Done:
			return math.MaxInt64
		default: // the clients of the other region have arrived by then
			before = max(before, r.ChangedAt+s.CompletedTTL.Milliseconds())
		}
	}
	return before
}

// takesKeys is regionkeys.Config.Takes.
func (s *Service) takesKeys(region string) bool { return s.automatic() || s.involved(region, s.KeyTTL) }

// keyRegions is regionkeys.Config.Listed. It leaves out a drained region that has stopped.
func (s *Service) keyRegions() []string {
	return slices.DeleteFunc(s.regions().PeerIDs(), func(region string) bool {
		return s.Records.Retired(region) && len(s.Router.Responding()[region]) == 0
	})
}

// keyQuery asks for the job of which a request is a duplicate.
type keyQuery struct {
	job.Key
	job.Hashes
	// OnlyShared leaves out a job whose key the region keeps to itself.
	OnlyShared bool `json:",omitempty"`
	// Certain demands an error in place of no job, if a member that does not respond may have the job.
	Certain bool `json:",omitempty"`
}

// keyAnswer is what a region has about an idempotency key.
type keyAnswer struct {
	job *keylookup.Found
	// denied means that the region has responded that it has no such job.
	denied bool
}

// findKey returns the job that has a request's idempotency key in another region, or nil. A region that cannot be
// searched does not keep this one from accepting a key of which it has no record.
func (s *Service) findKey(ctx context.Context, q *job.Request) *intake.Remote {
	if q.BatchLine != nil { // a batch moves only after its lines
		return nil
	}
	var records []regionkeys.Record
	queries := s.regionsAfterMove()
	if s.automatic() || s.Records.MovedWithin(s.KeyTTL) {
		s.Router.AwaitProbes(ctx) // until then all regions seem silent
		var incomplete []string
		records, incomplete = s.RegionKeys.Lookup(ctx, q.Key())
		for _, region := range incomplete {
			if _, asked := queries[region]; !asked && s.sendsKeys(region) {
				queries[region] = keyQuery{OnlyShared: true}
			}
		}
	}
	for _, r := range records {
		queries[r.Region] = keyQuery{Certain: true}
	}
	if len(queries) == 0 {
		return nil
	}
	answers := s.askForKey(ctx, q, queries)
	var latest *keylookup.Found
	for _, a := range answers {
		if a.job != nil && (latest == nil || bytes.Compare(a.job.ID[:], latest.ID[:]) > 0) {
			latest = a.job
		}
	}
	if found := latest.For(q); found != nil {
		return found
	}
	for _, r := range slices.Backward(records) { // the latest job first
		var found *intake.Remote
		switch {
		case !answers[r.Region].denied:
			found = s.fromRecord(ctx, q, r)
		case !r.Status().Ended():
			found = s.findMoved(ctx, q, r.ID)
		}
		if found != nil {
			return found
		}
	}
	return nil
}

// regionsAfterMove returns the regions that must be asked about every idempotency key, because jobs are moving or are
// about to. The map is never nil.
func (s *Service) regionsAfterMove() map[string]keyQuery {
	queries := make(map[string]keyQuery)
	failsOver := s.automatic() && s.hasValkey()
	sharedStoreSuffices := s.SharedKeys && s.KeyTTL <= s.CompletedTTL
	moved := !sharedStoreSuffices && s.Records.MovedWithin(s.KeyTTL)
	if !failsOver && !moved {
		return queries
	}
	all, silent := s.searchable()
	for _, region := range all {
		switch {
		case failsOver && slices.Contains(silent, region): // its copies have the jobs of its last second too
		case moved && s.involved(region, settleTime):
		case moved && s.involved(region, s.KeyTTL) && s.runsV0130(region): // it sends no records
		default:
			continue
		}
		queries[region] = keyQuery{}
	}
	return queries
}

// sendsKeys reports whether a region responds, and runs a release that can send records.
func (s *Service) sendsKeys(region string) bool {
	return len(s.Router.Responding()[region]) > 0 && !s.runsV0130(region)
}

// askForKey completes the queries for a request, and sends each to its region, unless a copy there has the key.
func (s *Service) askForKey(ctx context.Context, q *job.Request, queries map[string]keyQuery) map[string]keyAnswer {
	key, hashes := q.Key(), q.Hashes()
	regions := exchange.List{IDs: slices.Collect(maps.Keys(queries))}
	answers, _ := exchange.AskAll(regions, func(region string) (keyAnswer, error) {
		query := queries[region]
		query.Key, query.Hashes = key, hashes
		if !query.OnlyShared {
			if copied := s.findCopy(ctx, region, query); copied != nil {
				return keyAnswer{job: copied}, nil
			}
		}
		found, err := ask[*keylookup.Found](ctx, s.regions(), region, keyPath, query)
		return keyAnswer{job: found, denied: found == nil}, err
	})
	return answers
}

// findMoved looks in all regions for an unfinished job that its region no longer has. It may have moved to one that
// sends no records, or too recently for its record to have arrived.
func (s *Service) findMoved(ctx context.Context, q *job.Request, id job.ID) *intake.Remote {
	queries := make(map[string]keyQuery)
	for region, nodes := range s.Router.Responding() {
		if len(nodes) > 0 {
			queries[region] = keyQuery{}
		}
	}
	for _, a := range s.askForKey(ctx, q, queries) {
		if a.job != nil && a.job.ID == id {
			return a.job.For(q)
		}
	}
	return nil
}

// fromRecord decides by a record, because its region cannot. It returns nil if the request is no duplicate.
func (s *Service) fromRecord(ctx context.Context, q *job.Request, r regionkeys.Record) *intake.Remote {
	if s.Records.Retired(r.Region) {
		return nil // the region that has its jobs now has sent records of its own
	}
	if _, deleted := s.Repeated(ctx, q, r.ID); deleted {
		return nil
	}
	if !r.Status().Ended() {
		if !s.mayStillRun(r) {
			return nil
		}
		return &intake.Remote{ID: r.ID, Status: r.Status(), SilentRegion: r.Region, Reroutable: r.Reroutable()}
	}
	same, exact := r.Compare(q)
	if hold := r.Hold(time.Now()); hold == job.KeyFree || (hold == job.KeyHeldForRepeats && !same) {
		return nil
	}
	return &intake.Remote{
		ID: r.ID, Status: r.Status(), Mismatch: !same, Inexact: !exact, Cancelled: r.Cancelled(), Gone: r.Gone(),
	}
}

// mayStillRun reports whether the node of an unfinished job is expected back. After a takeover, the job either has a
// new node, which sends its own record, or had no copy.
func (s *Service) mayStillRun(r regionkeys.Record) bool {
	return !s.Records.TakenOver(r.Region) && slices.ContainsFunc(s.Census.Entries(), func(e census.Entry) bool {
		return e.Region == r.Region && job.TagOf(e.ID) == r.Node && !e.Has(census.Released)
	})
}

// findCopy returns the job of a query among a region's copies, or nil.
func (s *Service) findCopy(ctx context.Context, region string, q keyQuery) *keylookup.Found {
	if s.hasValkey() {
		copied, _ := s.Copies.Region(region).Find(ctx, q.Hash())
		if found := keylookup.Describe(copied); found.Blocks(q.Same) {
			return found
		}
	}
	return nil
}

// involved reports whether a region is giving jobs away, or has received some within d.
func (s *Service) involved(region string, d time.Duration) bool {
	for from, r := range s.Records.all() {
		if r.movedWithin(d) && (r.To == region || from == region && !r.Done) {
			return true
		}
	}
	return false
}

var errMemberAbsent = errors.New("a member that may have the job does not respond")

func (s *Service) serveKey(ctx context.Context, q keyQuery) (*keylookup.Found, error) {
	found, err := s.findInRegion(ctx, q)
	switch {
	case err != nil:
		return nil, err
	case found != nil && q.OnlyShared && job.ID(found.ID).Time().UnixMilli() >= s.sharedBefore():
		found = nil
	case found == nil && q.Certain && s.lacksMember(ctx):
		return nil, errMemberAbsent
	}
	return found, nil
}

// lacksMember reports whether a member that may have jobs has not responded to the latest lookup, or has left.
func (s *Service) lacksMember(ctx context.Context) bool {
	if s.Cluster == nil {
		return false
	}
	present := s.Cluster.PeerIDs()
	absent := func(id string) bool { return !s.Keys.Responds(id) && !s.Cluster.Cleared(id) }
	return s.Cluster.Settled() != nil || slices.ContainsFunc(present, absent) ||
		len(s.Cluster.Away(ctx, present, true)) > 0
}

func (s *Service) findInRegion(ctx context.Context, q keyQuery) (*keylookup.Found, error) {
	holder, err := store.FindKey(ctx, s.Store, q.Key)
	var stored job.Snapshot
	switch {
	case err != nil:
	case holder.OnlyRepeats && !q.Same(holder.Hashes()):
		err = store.ErrNotFound
	case holder.Gone != "":
		return keylookup.DescribeGone(holder), nil
	default:
		stored, err = s.Store.Get(ctx, holder.ID)
	}
	switch {
	case !errors.Is(err, store.ErrNotFound):
		return keylookup.Describe(stored), err
	case s.Keys != nil:
		if found := s.Keys.OnPeers(ctx, q.Key, q.Hashes); found != nil {
			return found, nil
		}
		return s.findCopy(ctx, s.Region, q), nil // of a dead member
	}
	return nil, nil //nolint:nilnil // no job has the key
}

// keyHolders is the regionkeys.Cluster of a Service.
type keyHolders struct {
	*membership.Cluster
	s *Service
}

// Serves implements regionkeys.Cluster.
func (k keyHolders) Serves(id string) bool {
	return k.s.Keys.Responds(id) && k.s.MemberProtocol(id).Has(protocol.RegionKeys)
}

func (s *Service) newRegionKeys(ctx context.Context) (*regionkeys.Service, error) {
	c := regionkeys.Config{
		Region: s.Region, NodeID: s.NodeID, Jobs: s.Store, Pairs: s.Records.store, Full: s.DiskFull, Budget: s.KeyBudget,
		Regions: s.regions(), Listed: s.keyRegions, SharedBefore: s.sharedBefore, Takes: s.takesKeys,
		Logger: s.Logger, Registerer: s.Registerer,
	}
	if s.Cluster != nil {
		c.Cluster = keyHolders{s.Cluster, s}
	}
	return regionkeys.New(ctx, c)
}
