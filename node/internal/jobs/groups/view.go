package groups

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Query asks a node for its members of a group. Nodes exchange it as CBOR.
type Query struct {
	Group Ref `cbor:"1,keyasint"`
	// RetainFor is how long the node must keep the finished members at least. It is 0 unless a follower waits.
	RetainFor time.Duration `cbor:"2,keyasint,omitempty"`
}

// Member is a job of a group. Nodes exchange it as CBOR.
type Member struct {
	ID job.ID `cbor:"1,keyasint"`
	// Key is job.KeyHash.Prefix. The jobs with the same idempotency key, such as a job and its rerun, are one member.
	Key      uint64     `cbor:"2,keyasint"`
	Status   job.Status `cbor:"3,keyasint,omitempty"` // empty until the job ends
	Redriven bool       `cbor:"4,keyasint,omitempty"`
	Deadline int64      `cbor:"5,keyasint,omitempty"`
	// At is the peer that has reported the job. It is zero for this node.
	At Peer `cbor:"-"`
}

// Peer is another member of the cluster, or another region.
type Peer struct{ Node, Region string }

// View is what some nodes have of a group. Nodes exchange it as CBOR.
type View struct {
	// Members has a job once for each node that has it.
	Members []Member `cbor:"1,keyasint,omitempty"`
	Marks   []Mark   `cbor:"2,keyasint,omitempty"`
	// Known includes what the followers on those nodes have seen earlier.
	Known job.KnownMembers `cbor:"3,keyasint,omitzero"`
	// Absent names the nodes that may have members, and have not reported them. Silent names the other nodes and
	// regions that have not responded. Both are in the form of fanout.Missing.String.
	Absent []string `cbor:"4,keyasint,omitempty"`
	Silent []string `cbor:"5,keyasint,omitempty"`
	// Moving means that a job may have gone from one node to another while they were asked.
	Moving bool `cbor:"6,keyasint,omitempty"`
}

// Add adds what another peer has reported.
func (v *View) Add(other View) {
	v.Members = append(v.Members, other.Members...)
	v.Marks = append(v.Marks, other.Marks...)
	v.Known = addKnown(v.Known, other.Known)
	v.Absent = append(v.Absent, other.Absent...)
	v.Silent = append(v.Silent, other.Silent...)
	v.Moving = v.Moving || other.Moving
}

func addKnown(a, b job.KnownMembers) job.KnownMembers {
	regions := slices.Concat(a.Regions, b.Regions)
	slices.Sort(regions)
	return job.KnownMembers{Total: max(a.Total, b.Total), Regions: slices.Compact(regions)}
}

// merged returns each member once, in the order of acceptance. A rerun has the place of its original.
func (v *View) merged() []Member {
	jobs := slices.Clone(v.Members)
	// Of the copies of a job, an ended one is the later, and that of this node the cheapest to read.
	slices.SortStableFunc(jobs, func(a, b Member) int {
		return cmp.Or(bytes.Compare(a.ID[:], b.ID[:]), cmp.Compare(copyRank(a), copyRank(b)))
	})
	jobs = slices.CompactFunc(jobs, func(a, b Member) bool { return a.ID == b.ID })
	members, placeOf := jobs[:0], make(map[uint64]int, len(jobs))
	for _, m := range jobs {
		at, repeats := placeOf[m.Key]
		switch {
		case !repeats:
			placeOf[m.Key] = len(members)
			members = append(members, m)
		case runRank(m) <= runRank(members[at]):
			members[at] = m
		}
	}
	return members
}

// copyRank is lowest for the most advanced copy of a job.
func copyRank(m Member) int {
	switch {
	case m.Redriven:
		return 0
	case m.Status.Ended():
		return 1
	}
	return 2
}

// runRank is lowest for the job that stands for an idempotency key. IDs only break ties, because they follow each
// node's clock.
func runRank(m Member) int { return -copyRank(m) }

// count returns the numbers of the merged members.
func count(members []Member) job.GroupCounts {
	c := job.GroupCounts{Total: len(members)}
	for _, m := range members {
		switch m.Status {
		case job.Completed:
			c.Completed++
		case job.Failed:
			c.Failed++
		default:
			c.Queued++
		}
	}
	return c
}

// checkComplete returns a fault if a node that has not reported its members must be waited for. found is the number of
// the merged members.
func (v *View) checkComplete(found int) error {
	knownThere := func(name string) bool {
		return slices.ContainsFunc(v.Known.Regions, func(r string) bool {
			return fanout.Missing{Region: r}.String() == name
		})
	}
	var name string
	switch i := slices.IndexFunc(v.Silent, knownThere); {
	case len(v.Absent) > 0:
		name = v.Absent[0]
	case i >= 0:
		name = v.Silent[i]
	case len(v.Silent) > 0 && found < v.Known.Total: // members may have moved there
		name = v.Silent[0]
	default:
		return nil
	}
	detail := name + " may have members of the group, and is unavailable"
	return &fault.Error{Kind: fault.Unavailable, Detail: detail, RetryAfter: time.Second}
}

// Part returns what this node has of a group.
func (s *Service) Part(ctx context.Context, q Query) (v View) {
	incomplete := s.Incomplete(q.Group.Hash) // first, because a job reaches the store before this changes
	var err error
	v.Members, err = s.members(ctx, q)
	if err != nil && ctx.Err() == nil && !store.Final(err) {
		s.failures.Raise(ctx, err)
	}
	if incomplete || err != nil {
		v.Absent = []string{s.Table.Self().ID}
	}
	v.Marks = s.marksOf(q.Group.Hash) // after the members, because a mark precedes their cancellation
	s.withGroup(q.Group.Hash, func(g *group) { v.Known = g.known })
	if region := s.Table.Self().Region; region != "" && len(v.Members) > 0 {
		v.Known = addKnown(v.Known, job.KnownMembers{Regions: []string{region}})
	}
	return v
}

// search returns what the fleet has of a group.
func (s *Service) search(ctx context.Context, q Query) View {
	s.Table.Await(ctx) // a node that has just started finds its peers, and gets their marks
	return s.addPeers(ctx, q, s.Part(ctx, q))
}

// addPeers completes this node's part of a group.
func (s *Service) addPeers(ctx context.Context, q Query, v View) View {
	if s.Peers != nil {
		v.Add(s.Peers.Search(ctx, q))
		s.mark(v.Marks...)
	}
	v.Known.Total = max(v.Known.Total, len(v.merged()))
	s.withGroup(q.Group.Hash, func(g *group) { g.known = addKnown(g.known, v.Known) })
	return v
}

// errUnfinished means that a group has a member that has not ended.
var errUnfinished = fault.New(fault.Unavailable, "the group has an unfinished member")

// settle returns a search in which all members have ended, or a fault. first is an earlier search.
//
// Nodes are not asked at one moment. A member may add a member to a node that has responded, and end before its own
// node does. A job may also move that way. A second search finds such a job, so two in a row must agree.
func (s *Service) settle(ctx context.Context, q Query, first View) (View, error) {
	c := count(first.merged())
	if err := first.checkEnded(c); err != nil {
		return first, err
	}
	elsewhere := slices.ContainsFunc(first.Members, func(m Member) bool { return m.At != Peer{} })
	if !elsewhere && !first.Moving {
		return first, nil // this node was read first, so its members had ended before any other was asked
	}
	second := s.search(ctx, q)
	again := count(second.merged())
	if again.Total != c.Total {
		return second, errUnfinished
	}
	err := second.checkEnded(again)
	return second, err
}

func (v *View) checkEnded(c job.GroupCounts) error {
	if c.Queued > 0 {
		return errUnfinished
	}
	return v.checkComplete(c.Total)
}

// Count counts a group's members in the fleet. skipped names the nodes and regions that do not respond, and are not
// known to have members. The error is a fault.
func (s *Service) Count(ctx context.Context, ref Ref) (_ job.GroupCounts, skipped []string, _ error) {
	q := Query{Group: ref}
	v := s.search(ctx, q)
	if v.Moving { // one search can miss a job that moves, but two in a row cannot
		v.Add(s.search(ctx, q))
	}
	c := count(v.merged())
	return c, v.skipped(), v.checkComplete(c.Total)
}

func (v *View) skipped() []string { return slices.Compact(slices.Sorted(slices.Values(v.Silent))) }

// The pauses of a watcher between two counts. Each grows by memberPause for each member.
const (
	watchPause     = 20 * time.Millisecond
	watchPollPause = 250 * time.Millisecond
)

// Watch yields the counts of a group, and then their changes, until ctx ends. It yields none while Count fails.
func (s *Service) Watch(ctx context.Context, ref Ref) iter.Seq[job.GroupCounts] {
	return func(yield func(job.GroupCounts) bool) {
		s.addWatchers(ref, 1)
		defer s.addWatchers(ref, -1)
		for last := (job.GroupCounts{Total: -1}); ; {
			changed := s.nextChange(ref)
			c, _, err := s.Count(ctx, ref)
			if ctx.Err() != nil {
				return
			}
			if err == nil && c != last {
				if last = c; !yield(c) {
					return
				}
			}
			var poll <-chan time.Time
			if s.Peers != nil || err != nil {
				poll = time.After(watchPollPause)
			}
			ctxtime.Sleep(ctx, watchPause+time.Duration(c.Total)*memberPause)
			select {
			case <-changed:
			case <-poll:
			case <-ctx.Done():
				return
			}
		}
	}
}

func (s *Service) addWatchers(ref Ref, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.record(ref)
	g.watchers += n
	s.dropIfUnused(g)
}

// nextChange returns a channel that is closed when a member of a watched group changes on this node.
func (s *Service) nextChange(ref Ref) (changed <-chan struct{}) {
	s.withGroup(ref.Hash, func(g *group) {
		if g.changed == nil {
			g.changed = make(chan struct{})
		}
		changed = g.changed
	})
	return changed
}
