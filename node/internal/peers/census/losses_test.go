package census

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestLossIsWhatHadNoCopyInEitherOrder(t *testing.T) {
	returned := Entry{ID: "b", At: 30, StartedAt: 30, Store: "new"}
	crashed := Entry{ID: "b", At: 10, StartedAt: 1, Store: "old", Jobs: 5, Uncopied: 2, Transcripts: 4, UncopiedTranscripts: 1}
	for name, c := range map[string]struct {
		entries []Entry
		want    Loss
	}{
		"a crash":               {[]Entry{crashed, returned}, Loss{Jobs: 2, Transcripts: 1, ReportedAt: 10}},
		"the same store":        {[]Entry{crashed, {ID: "b", At: 30, StartedAt: 30, Store: "old"}}, Loss{}},
		"a rollback":            {[]Entry{crashed, {ID: "b", At: 30, StartedAt: 30}}, Loss{}},
		"a later final report":  {[]Entry{{ID: "b", At: 20, StartedAt: 1, Store: "old", Stopped: true}, returned, crashed}, Loss{}},
		"forgotten or replaced": {[]Entry{crashed.with(Released, time.UnixMilli(20)), returned, crashed}, Loss{}},
		"a relay by v0.13.0": {
			[]Entry{crashed, {ID: "b", At: 10, StartedAt: 1, Jobs: 5, Uncopied: 2}, returned},
			Loss{Jobs: 2, Transcripts: 1, ReportedAt: 10},
		},
		"two disks": {
			[]Entry{crashed, {ID: "b", At: 20, StartedAt: 20, Store: "second", Jobs: 1, Uncopied: 1}, returned},
			Loss{Jobs: 3, Transcripts: 1, ReportedAt: 20},
		},
	} {
		for range 2 {
			if got := load(t, nil, c.entries...).member("b").Loss(); got != c.want {
				t.Errorf("%s: got %+v, want %+v", name, got, c.want)
			}
			slices.Reverse(c.entries)
		}
	}
}

func TestCopiedDataIsLostOnlyIfANewStoreFindsNoCopiesAndNoNodeHasTakenThem(t *testing.T) {
	crashed := Entry{ID: "a", At: 10, StartedAt: 1, Store: "old", Jobs: 5}
	for name, c := range map[string]struct {
		last   Entry
		stored records
		found  bool
		want   int
	}{
		"restored":        {crashed, records{}, true, 0},
		"not found":       {crashed, records{}, false, 5},
		"taken over":      {crashed.with(TakenOver, time.UnixMilli(20)), records{}, false, 0},
		"a later process": {crashed, records{listKey: "{}"}, false, 0},
	} {
		table := load(t, c.stored, c.last, Entry{ID: "a", At: 30, StartedAt: 30, Store: "new"})
		table.FoundNoCopies = func() bool { return !c.found }
		table.checkRestored()
		if got := table.member("a").Loss().Jobs; got != c.want {
			t.Errorf("%s: %d jobs are lost, want %d", name, got, c.want)
		}
	}
}

func TestLossOfAStoreThatCrashedWithThisNodeIsUncounted(t *testing.T) {
	stored, now := records{}, time.Now().UnixMilli()
	load(t, stored, Entry{ID: "b", At: now, StartedAt: 1, Store: "old", Jobs: 5, Uncopied: 5}).save(t.Context())
	table := load(t, stored, Entry{ID: "b", At: now + 1, StartedAt: now + 1, Store: "new"})
	if got := table.member("b").Loss(); got != (Loss{Uncounted: true}) {
		t.Errorf("got %+v", got)
	}
}

func TestLossOutlastsManyEmptyStores(t *testing.T) {
	table := load(t, nil, Entry{ID: "b", At: 1, StartedAt: 1, Store: "old", Jobs: 5, Uncopied: 5})
	for at := int64(2); at < 100; at++ {
		table.add(Entry{ID: "b", At: at, StartedAt: at, Store: fmt.Sprint(at)})
	}
	if e := table.member("b"); e.Loss().Jobs != 5 || len(e.Former) != maxFormerStores {
		t.Errorf("got %+v", e)
	}
}
