package routeowner

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
)

const gpu = "pool://gpu"

func claimedAt(ms int64) *Report { return &Report{Claims: map[string]int64{gpu: ms}} }

func TestChoose(t *testing.T) {
	ranked := []cluster.Member{{ID: "first"}, {ID: "self"}, {ID: "last"}}
	away := &Report{Unavailable: true, Claims: map[string]int64{gpu: 1}}
	for name, c := range map[string]struct {
		first, last *Report
		ownClaim    int64
		full        bool
		want        string
	}{
		"the ranking decides without claims": {want: "first"},
		"a claim beats the ranking":          {last: claimedAt(5), want: "last"},
		"the oldest claim wins":              {first: claimedAt(7), ownClaim: 5, last: claimedAt(6), want: "self"},
		"the ranking breaks a tie":           {first: claimedAt(5), ownClaim: 5, want: "first"},
		"an unavailable peer is skipped":     {first: away, want: "self"},
		"a full node skips itself":           {first: away, ownClaim: 5, full: true, want: "last"},
		"nobody is available":                {first: away, last: away, full: true},
	} {
		table := New(Config{SelfID: "self", Unavailable: func() bool { return c.full }})
		table.Observe("first", c.first)
		table.Observe("last", c.last)
		if c.ownClaim != 0 {
			table.Claim(gpu, time.UnixMilli(c.ownClaim))
			table.Claim(gpu, time.UnixMilli(100)) // a claim keeps its start
		}
		if got, ok := table.Choose(gpu, ranked); got.ID != c.want || ok != (c.want != "") {
			t.Errorf("%s: got %q, %v; want %q", name, got.ID, ok, c.want)
		}
	}
}

func TestClaimEnds(t *testing.T) {
	for name, c := range map[string]struct {
		owner, hasWork bool
		after          time.Duration
		kept           bool
	}{
		"owner in a pause":     {owner: true, after: claimTTL - 1, kept: true},
		"idle owner":           {owner: true, after: claimTTL},
		"owner with a batch":   {owner: true, hasWork: true, after: time.Hour, kept: true},
		"stray call runs":      {hasWork: true, kept: true},
		"stray call has ended": {},
	} {
		table := New(Config{Unavailable: func() bool { return false }, HasWork: func(string) bool { return c.hasWork }})
		start := time.UnixMilli(1)
		table.Claim(gpu, start)
		owned := table.Owned(func(string) bool { return c.owner }, start.Add(c.after))
		if _, kept := table.Report().Claims[gpu]; kept != c.kept || (len(owned) == 1) != (c.kept && c.owner) {
			t.Errorf("%s: kept is %v, and the node owns %v", name, kept, owned)
		}
	}
}

func TestPingsAloneNeedsEveryMember(t *testing.T) {
	web := func(b congestion.Basis) map[string]congestion.Basis { return map[string]congestion.Basis{"web": b} }
	for name, c := range map[string]struct {
		own  congestion.Basis
		peer *Report
		want bool
	}{
		"a peer has pinged":      {congestion.Untried, &Report{Bases: web(congestion.PingsAlone)}, true},
		"nobody has pinged":      {congestion.Untried, &Report{Bases: web(congestion.Untried)}, false},
		"a peer has a limit":     {congestion.PingsAlone, &Report{Bases: web(congestion.OtherLimit)}, false},
		"a peer lacks the route": {congestion.PingsAlone, &Report{}, false},
		"a peer is unreachable":  {congestion.PingsAlone, &Report{Unreachable: true}, true},
	} {
		table := New(Config{})
		table.Observe("peer", c.peer)
		if got := table.PingsAlone("web", c.own); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestLearningNodeYieldsOnlyToAPeerWithAShare(t *testing.T) {
	for name, c := range map[string]struct {
		peer                 *Report
		unavailable, joining bool
	}{
		"the peer has its share":  {&Report{}, true, true},
		"the peer is not probed":  {nil, false, true},
		"the peer is learning":    {&Report{Learning: true}, false, false},
		"the peer is unavailable": {&Report{Unavailable: true}, false, false},
	} {
		learning := true
		table := New(Config{SelfID: "self", Unavailable: func() bool { return false }, Learning: func() bool { return learning }})
		if c.peer != nil {
			table.Observe("peer", c.peer)
		}
		_, chosen := table.Choose(gpu, []cluster.Member{{ID: "self"}})
		if r := table.Report(); !r.Learning || r.Unavailable != c.unavailable || chosen == c.unavailable {
			t.Errorf("%s: the node reports %+v, and chooses itself: %v", name, r, chosen)
		}
		table.Joining([]string{"peer"})
		if table.Observe("peer", &Report{}); table.Joining([]string{"peer"}) != c.joining {
			t.Errorf("%s: joining is not %v", name, c.joining)
		}
		if learning = false; table.Report().Unavailable || table.Joining([]string{"peer"}) {
			t.Errorf("%s: the node yields although it has its share", name)
		}
	}
}

func TestV0130LearnsThatTotalsAreDivided(t *testing.T) {
	if !New(Config{Unavailable: func() bool { return false }}).Report().DividesTotals {
		t.Error("the report lacks DividesTotals")
	}
}
