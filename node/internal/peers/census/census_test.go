package census

import (
	"context"
	"crypto/rand"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// lonely is a cluster without other members. A probe of b ends with err.
type lonely struct{ err error }

func (lonely) AwaitMembers(context.Context) {}
func (lonely) Vanished() []string           { return nil }
func (c lonely) PostTo(context.Context, cluster.Member, string, []byte) ([]byte, error) {
	return []byte(`{"node":"b"}`), c.err
}

type records map[string]string

func (r records) ReadPairs(_ context.Context, from, _ []byte, _ int) ([]store.Pair, error) {
	return []store.Pair{{Key: from, Value: []byte(r[string(from)])}}, nil
}

func (r records) WritePairs(_ context.Context, pairs []store.Pair) error {
	for _, p := range pairs {
		r[string(p.Key)] = string(p.Value)
	}
	return nil
}

func load(t *testing.T, stored records, entries ...Entry) *Table {
	table := &Table{ID: "a", Members: exchange.None{}, Regions: exchange.None{}, Cluster: lonely{}, Records: stored}
	if _, err := table.Load(t.Context()); err != nil {
		t.Fatal(err)
	}
	close(table.learned)
	table.add(entries...)
	table.track(nil)
	return table
}

func TestTakeoverClearsAMemberAndOnlyARefusalEndsItsShare(t *testing.T) {
	for name, c := range map[string]struct {
		last          Entry
		probe         error
		cleared, dead bool
	}{
		"crashed":             {Entry{Jobs: 3}, syscall.ECONNREFUSED, true, true},
		"cut off":             {Entry{Jobs: 3}, context.DeadlineExceeded, true, false},
		"running":             {Entry{Jobs: 3}, nil, false, false},
		"with uncopied jobs":  {Entry{Jobs: 3, Uncopied: 1}, syscall.ECONNREFUSED, false, true},
		"without replication": {Entry{Unreplicated: true}, syscall.ECONNREFUSED, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.last.ID, c.last.Address, c.last.At = "b", "http://b", 1
			table := load(t, nil, c.last)
			table.Cluster, table.TakenOver = lonely{c.probe}, func(Entry) bool { return true }
			table.gatherEvidence(t.Context())
			if table.Cleared("b") != c.cleared || table.Dead("b") != c.dead {
				t.Errorf("%s: cleared is %v, and dead %v", name, table.Cleared("b"), table.Dead("b"))
			}
		})
	}
}

func TestEntriesMergeInEitherOrder(t *testing.T) {
	stopping := Entry{At: 10, StartedAt: 1, Leaving: true}
	taken := stopping.with(TakenOver, time.UnixMilli(20))
	for name, c := range map[string]struct {
		a, b  Entry
		holds bool
	}{
		"passed on by v0.9.0":          {stopping, Entry{At: 10, Leaving: true}, true},
		"a report before the takeover": {taken, Entry{At: 15, StartedAt: 1}, false},
		"a report after the takeover":  {taken, Entry{At: 25, StartedAt: 1}, true},
		"a later process":              {Entry{At: 10, StartedAt: 1, Stopped: true}, Entry{StartedAt: 11}, true},
	} {
		if merge(c.a, c.b).MayHold(Work) != c.holds || merge(c.b, c.a).MayHold(Work) != c.holds {
			t.Errorf("%s: got %+v and %+v", name, merge(c.a, c.b), merge(c.b, c.a))
		}
	}
}

func TestSleepingRegionMayHaveAJobUnlessItStoppedEmpty(t *testing.T) {
	id, _ := job.IDs{Tag: job.TagOf("b"), Rand: rand.Reader}.New(time.Now())
	for _, stopped := range []bool{false, true} {
		stored := make(records)
		load(t, stored, Entry{ID: "b", Region: "ams", At: time.Now().UnixMilli(), StartedAt: 1, Leaving: stopped, Stopped: stopped}).save(t.Context())
		if err := load(t, stored).CheckAbsent(t.Context(), id, func(string) bool { return true }); (err == nil) != stopped {
			t.Errorf("stopped is %v: got %v", stopped, err)
		}
	}
}

func TestMembersOfV090AreAwayForADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := load(t, records{"departed": `{"node":"a","members":{"b":{},"c":{"left_at":946684800000},"d":{"left_at":946684800000,"graceful":true}}}`})
		for _, want := range [][]string{{"b", "c"}, nil} {
			time.Sleep(13 * time.Hour)
			if table.track(nil); !slices.Equal(table.Away(Jobs, nil), want) {
				t.Errorf("away are %v, want %v", table.Away(Jobs, nil), want)
			}
		}
	})
}

func TestTakeoverDoesNotCoverTheJobsThatAMemberAcceptedAfterItsLastReport(t *testing.T) {
	taken := Entry{ID: "b", At: 10_000, StartedAt: 1}.with(TakenOver|Dead, time.UnixMilli(70_000))
	for created, want := range map[int64]bool{9_000: false, 30_000: true} {
		id, _ := job.IDs{Tag: job.TagOf("b"), Rand: rand.Reader}.New(time.UnixMilli(created))
		if taken.mayHave(id) != want {
			t.Errorf("a job created at %d: got %v", created, !want)
		}
	}
}

func TestStoppedMemberCountsForBatchesOnlyIfItHasKeptSome(t *testing.T) {
	later := time.Now().Add(time.Hour).UnixMilli()
	table := load(t, records{},
		Entry{ID: "b", At: 1, Stopped: true, ResultsUntil: later}, Entry{ID: "c", At: 1, Stopped: true, ResultsUntil: later, BatchesUntil: later})
	if batches, work := table.Away(Batches, nil), table.Away(Work, nil); !slices.Equal(batches, []string{"c"}) || work != nil {
		t.Errorf("%v may have batches, and %v work", batches, work)
	}
}

func TestClearedTimeOutlastsARestartButNotTheMembersNextProcess(t *testing.T) {
	stored, now := records{}, time.Now().UnixMilli()
	final := Entry{ID: "b", At: now, StartedAt: now - 5, Leaving: true, Stopped: true}
	table := load(t, stored, final, Entry{ID: "uncopied", At: now, Jobs: 1, Uncopied: 1})
	for _, id := range []string{"b", "uncopied", "stranger"} {
		table.RecordCleared(id, 7)
	}
	table.save(t.Context())
	table = load(t, stored, final)
	if table.ClearedBefore("b") != 7 || table.ClearedBefore("uncopied") != 0 || len(table.others()) != 2 {
		t.Errorf("got %+v", table.others())
	}
	if table.Record(Released, "", "b"); table.ClearedBefore("b") != 7 {
		t.Error("the inheritance of a store has dropped the time")
	}
	if table.add(Entry{ID: "b", At: now + 60_000, StartedAt: now + 60_000}); table.ClearedBefore("b") != 0 {
		t.Error("the time applies to a later process")
	}
}

func TestHeirsAreIntactOnlyIfNoneMayHaveLostItsDisk(t *testing.T) {
	now := time.Now().UnixMilli()
	gone := Entry{ID: "gone", At: now - 1000, StartedAt: now - 9000, Leaving: true, Stopped: true}
	for name, tt := range map[string]struct {
		heir Entry
		err  error
		want bool
	}{
		"runs":      {Entry{StartedAt: now - 9000, Jobs: 1}, nil, true},
		"retired":   {Entry{StartedAt: now - 9000, Stopped: true}, syscall.ECONNREFUSED, true},
		"restarted": {Entry{StartedAt: now}, nil, false},
		"crashed":   {Entry{StartedAt: now - 9000}, syscall.ECONNREFUSED, false},
	} {
		tt.heir.ID, tt.heir.Address, tt.heir.At = "b", "http://b", now
		table := load(t, records{}, gone, tt.heir)
		table.Cluster, table.Self = lonely{tt.err}, func() Entry { return Entry{ID: "a", StartedAt: now - 9000} }
		if got := table.HeirsIntact(t.Context(), "gone"); got != tt.want {
			t.Errorf("an heir that has %s: got %v", name, got)
		}
	}
}

func TestProtocolOutlivesARelayThatDropsItButNotARestart(t *testing.T) {
	now := time.Now().UnixMilli()
	table := load(t, records{}, Entry{ID: "b", At: now, StartedAt: 1, Protocol: protocol.Table})
	table.add(Entry{ID: "b", At: now + 1, StartedAt: 1})
	table.save(t.Context())
	for _, table := range []*Table{table, load(t, table.Records.(records))} {
		if got := table.Protocol("b"); got != protocol.Table {
			t.Errorf("after a relay: got %v", got)
		}
		table.add(Entry{ID: "b", At: now + 2, StartedAt: now + 2})
		if got := table.Protocol("b"); got != protocol.Oldest {
			t.Errorf("after a rollback: got %v", got)
		}
	}
}
