package replay

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

func answer(n int) Response {
	return Response{Status: 200, Body: fmt.Appendf(nil, `{"status":%d}%s`, n, strings.Repeat("x", n*n%700))}
}

// repeats returns a file with n responses to one call, and the offsets at which its records start and end.
func repeats(t *testing.T, n int) (file []byte, records []span) {
	t.Helper()
	file = []byte(magic)
	for i := range n {
		record, err := encode(Slot{fixtureKey, uint32(i)}, answer(i))
		if err != nil {
			t.Fatal(err)
		}
		records = append(records, span{int64(len(file)), int64(len(file) + len(record))})
		file = append(file, record...)
	}
	return file, records
}

// checkRecovery checks that a run loses only the records that overlap hit, and says so, and that the next run finds no damage.
func checkRecovery(t *testing.T, file []byte, records []span, hit span) {
	t.Helper()
	l, _ := open(t, file)
	if l.Damage() == "" {
		t.Fatalf("damage at %v is not reported", hit)
	}
	for i, r := range records {
		slot := l.Claim(fixtureKey)
		got, ok := l.Get(slot)
		if intact := r.end <= hit.start || r.start >= hit.end; intact && !ok || ok && !bytes.Equal(got.Body, answer(i).Body) {
			t.Fatalf("damage at %v: repeat %d at %v got %.20q, %t", hit, i, r, got.Body, ok)
		}
		if !ok {
			_ = l.Put(slot, answer(i))
		}
	}
	next, err := Open(l.file)
	if err != nil || next.Damage() != "" || len(next.index) != len(records) {
		t.Fatalf("damage at %v: the next run got %+v, %v", hit, next, err)
	}
	for i := range records {
		if got, _ := next.Get(next.Claim(fixtureKey)); !bytes.Equal(got.Body, answer(i).Body) {
			t.Fatalf("damage at %v: the next run got %.20q for repeat %d", hit, got.Body, i)
		}
	}
}

func TestAFlippedByteCostsAtMostItsOwnResponse(t *testing.T) {
	whole, records := repeats(t, 3)
	for at := range int64(len(whole)) {
		file := slices.Clone(whole)
		file[at] ^= 0x81
		checkRecovery(t, file, records, span{at, at + 1})
	}
}

func TestAZeroedOrMissingBlockCostsOnlyItsOwnResponses(t *testing.T) {
	const block = 4096
	whole, records := repeats(t, 200) // more than a scanner reads at once
	for at := int64(0); at < int64(len(whole)); at += block {
		hit := span{at, min(at+block, int64(len(whole)))}
		file := slices.Clone(whole)
		clear(file[hit.start:hit.end])
		checkRecovery(t, file, records, hit)
		if hit.end < records[len(records)-1].start { // otherwise the file looks cut off
			checkRecovery(t, slices.Concat(whole[:hit.start], whole[hit.end:]), records, hit)
		}
	}
}

func TestMissingBytesMayEndAnywhere(t *testing.T) {
	whole, records := repeats(t, 4)
	for end := records[1].start + 2; end < records[2].start; end++ {
		for _, start := range []int64{0, records[1].start + 1} {
			checkRecovery(t, slices.Concat(whole[:start], whole[end:]), records, span{start, end})
		}
	}
}

func TestATornTailIsNotReported(t *testing.T) {
	whole, _ := repeats(t, 2)
	files := [][]byte{slices.Concat(whole, make([]byte, 4096))}
	for size := range whole {
		files = append(files, whole[:size])
	}
	for _, file := range files {
		if l, _ := open(t, file); l.Damage() != "" {
			t.Fatalf("%d bytes: %s", len(file), l.Damage())
		}
	}
}

func TestRecordsInADamagedBodyAreNotReplayed(t *testing.T) {
	inner, _ := repeats(t, 2)
	outer, _ := encode(Slot{}, Response{Status: 200, Body: inner})
	outer[headSize] ^= 1
	if l, _ := open(t, slices.Concat([]byte(magic), outer)); len(l.index) > 0 {
		t.Errorf("indexed %v", l.index)
	}
}

func TestAForeignFileIsLeftAlone(t *testing.T) {
	l, path := open(t, nil)
	foreign := []byte("these are somebody's notes, and not responses")
	_ = os.WriteFile(path, foreign, 0o600)
	_, err := Open(l.file)
	if got, _ := os.ReadFile(path); err == nil || !bytes.Equal(got, foreign) {
		t.Errorf("%v: %q", err, got)
	}
}
