package results

import "testing"

// A timed-out write may still read its batch after a retry has written and dropped it.
func TestBatchStaysReadableAfterDrop(t *testing.T) {
	b := newBacklog(1<<20, 1<<20)
	for range 3 {
		b.add(record{key: "k", entry: "e", resultKey: "r", result: "x"})
	}
	batch := b.first()
	b.drop(len(batch))
	for i, rec := range batch {
		if rec.key != "k" || rec.entry != "e" || rec.resultKey != "r" || rec.result != "x" {
			t.Errorf("record %d is %+v", i, rec)
		}
	}
	if n := b.size(); n != 0 {
		t.Errorf("%d bytes wait of nothing", n)
	}
}
