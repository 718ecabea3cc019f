package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Sharers counts the nodes that divide a cluster-wide limit. It counts conservatively, so that the nodes together never use much
// more than the limit, even when their views differ.
//
// A member counts for as long as it may be running. A member that leaves gracefully stops counting at once. A member that
// vanishes may only be partitioned, and counts for a while longer. If half or more of the members vanish together, this node may
// be on the minority side of a partition, and counts them for up to a day. The count never decreases while the view is unsettled
// or stale. A new node has no count until the others have had time to count it. A discovered member of another cluster does not
// count once it has rejected a Forwarder.Post.
type Sharers struct {
	SharersConfig
	known     atomic.Int64
	counted   int       // known, unless that is assumed; owned by Run
	settledAt time.Time // when the view settled, until there is a count; owned by Run
}

// SharersConfig configures Sharers.
type SharersConfig struct {
	// Owners is required.
	Owners *Owners
	// Learning is how long the other nodes may take to discover a new node.
	Learning time.Duration
	// Assumed has the number to use while the node has no count of its own, or 0. It may be nil.
	Assumed interface{ AssumedNodes() int }
	// Evidence reports whether a member is known not to run, so that it does not count. It may be nil.
	Evidence interface{ Dead(id string) bool }
	// Registerer registers the metrics; nil disables them.
	Registerer prometheus.Registerer
}

const (
	// vanishedTTL is how long a vanished member still counts, unless half or more of the members vanished together.
	vanishedTTL = 10 * time.Minute
	// partitionWindow is the longest time that it takes to notice the loss of all members behind one partition.
	partitionWindow = time.Minute
	// recountInterval is how often the count is recomputed for timeouts. A change of the view triggers a recount at once.
	recountInterval = time.Second
)

// NewSharers returns a Sharers that counts the members known to c.Owners.
func NewSharers(c SharersConfig) *Sharers {
	s := &Sharers{SharersConfig: c}
	promauto.With(c.Registerer).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "aquifer_cluster_sharers",
		Help: "Number of nodes that divide cluster-wide limits, such as a target's rate; 0 while unknown.",
	}, func() float64 { return float64(s.Known()) })
	s.count(time.Now())
	return s
}

// Known returns the number of nodes that share a limit, or 0 while that number is unknown.
func (s *Sharers) Known() int { return int(s.known.Load()) }

// Run keeps the count current until ctx is canceled, and calls changed with each new count. It always returns nil.
func (s *Sharers) Run(ctx context.Context, changed func(n int)) error {
	watchView(ctx, s.Owners.candidates.view, recountInterval, func() {
		if s.count(time.Now()) {
			changed(s.Known())
		}
	})
	return nil
}

// count recomputes the count and reports whether it changed.
func (s *Sharers) count(now time.Time) (changed bool) {
	f := s.Owners.candidates.get()
	n, before := s.withoutDead(f).sharers(now), s.counted
	// A node that all peers reject may itself have the wrong secret.
	if !f.roster.Fixed && s.Owners.auth.err() == nil {
		n = s.withoutDead(s.Owners.foreign.without(f)).sharers(now)
	}
	reliable := f.roster.Unsettled == nil && s.Owners.candidates.view.Roster().Stale.IsZero()
	switch {
	case before > 0 && !reliable:
		n = max(n, before)
	case before == 0 && !reliable:
		s.settledAt, n = time.Time{}, 0
	case before == 0:
		if s.settledAt.IsZero() {
			s.settledAt = now
		}
		if now.Sub(s.settledAt) < s.Learning {
			n = 0
		}
	}
	if s.counted = n; n == 0 && s.Assumed != nil {
		n = s.Assumed.AssumedNodes()
	}
	return s.known.Swap(int64(n)) != int64(n)
}

// withoutDead returns the members and departures of f that may be running.
func (s *Sharers) withoutDead(f *candidateSet) *candidateSet {
	if s.Evidence == nil {
		return f
	}
	return &candidateSet{
		members:    slices.DeleteFunc(slices.Clone(f.members), func(m Member) bool { return s.Evidence.Dead(m.ID) }),
		departures: slices.DeleteFunc(slices.Clone(f.departures), func(d departure) bool { return s.Evidence.Dead(d.member.ID) }),
	}
}

// sharers returns the number of members that may be running.
func (f *candidateSet) sharers(now time.Time) int {
	there := 0
	for _, m := range f.members {
		if m.State != Offline {
			there++
		}
	}
	n := there
	for silent := f.vanished(now); len(silent) > 0; {
		lost := 1
		for lost < len(silent) && silent[lost].at.Sub(silent[0].at) < partitionWindow {
			lost++
		}
		partitioned := lost >= max(silent[lost-1].remaining, there)
		for _, d := range silent[:lost] {
			if partitioned || now.Sub(d.at) < vanishedTTL {
				n++
			}
		}
		silent = silent[lost:]
	}
	return n
}

// vanished returns the members that departed unannounced, oldest first.
func (f *candidateSet) vanished(now time.Time) []departure {
	return slices.DeleteFunc(slices.Clone(f.departures), func(d departure) bool {
		return d.member.State != Active || now.Sub(d.at) >= departureTTL
	})
}
