package harness

import (
	"reflect"
	"testing"
)

func TestLedgerKeepsRepeatsInOrderAndCountsEachJobOnce(t *testing.T) {
	l := NewLedger[string, int](1)
	n := l.Add("second")
	l.Record(n, Accepted, 1)
	var earlier History[string, int]
	for event := 2; event <= 5; event++ {
		earlier = l.History(n)
		if first := l.Record(n, Called, event); first != (event == 2) {
			t.Errorf("call %d: first is %t", event, first)
		}
	}
	want := History[string, int]{Job: "second", Acks: []int{1}, Calls: []int{2, 3, 4, 5}}
	if got := l.History(n); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if !reflect.DeepEqual(earlier.Calls, []int{2, 3, 4}) {
		t.Errorf("an earlier history changed to %v", earlier.Calls)
	}
	if l.Len() != 2 || l.Count(Accepted) != 1 || l.Count(Called) != 1 || l.Count(Delivered) != 0 {
		t.Errorf("%d jobs with the counts %v", l.Len(), l.counts)
	}
}

func TestLedgerCountsStrays(t *testing.T) {
	l := NewLedger[string, int](1)
	if l.Record(-1, Called, 0) || l.Record(1, Called, 0) || l.Record(0, kinds, 0) || l.Strays() != 3 {
		t.Errorf("%d strays, want 3", l.Strays())
	}
}

func TestFirstEventsDoNotAllocate(t *testing.T) {
	l, n := NewLedger[int64, int64](101), 0
	allocations := testing.AllocsPerRun(100, func() {
		l.Update(n, func(start *int64) { *start = int64(n) })
		l.Record(n, Called, 1)
		l.History(n)
		n++
	})
	if allocations != 0 {
		t.Errorf("%v allocations for each job", allocations)
	}
}
