package space

import (
	"strings"
	"testing"
)

const mb = 1 << 20

func wantError(t *testing.T, name string, err error, want string) {
	t.Helper()
	if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
		t.Errorf("%s: got %v, want %q", name, err, want)
	}
}

func TestLimitsLeaveRoomForOthers(t *testing.T) {
	var l Ledger
	l.Replace([]Object{{ID: "a", User: "ann", Bytes: 30 * mb, Local: true}, {ID: "b", User: "bob", Bytes: 30 * mb}}, l.Version(), true)
	store := Readings{Node: "n", Store: Gauge{Limit: 120 * mb}}
	for _, c := range []struct {
		name     string
		readings Readings
		user     string
		bytes    int64
		want     string
	}{
		{"no limits", Readings{}, "ann", 1 << 40, ""},
		{"a third of the store", store, "ann", 10 * mb, ""},
		{"more than a third", store, "ann", 11 * mb, "your 40.0 MB of the store of node n"},
		{"data on another node is not in the store", store, "bob", 20 * mb, ""},
		{"the second user's part", store, "bob", 21 * mb, "your 20.0 MB"},
		{"Valkey has the data of all nodes", Readings{Valkey: Gauge{Limit: 120 * mb}}, "bob", 0, "your 20.0 MB of Valkey"},
		{"a store that jobs have filled", Readings{Store: Gauge{Used: 97 * mb, Limit: 120 * mb}}, "new", 0, "too full for batches"},
		{"a small volume", Readings{Free: 34 * mb, Volume: 99 * mb}, "new", 2 * mb, "the disk is full"},
		{"a large volume", Readings{Free: 400 * mb, Volume: 1 << 40}, "new", 2 * mb, ""},
		{"a store without its ballast", Readings{Full: true}, "new", 0, "the disk is full"},
	} {
		wantError(t, c.name, l.Check(c.readings, c.user, c.bytes), c.want)
	}
}

func TestLinesInFlightReserveTheLargestResult(t *testing.T) {
	var l Ledger
	r := Readings{Store: Gauge{Limit: 30 * mb}}
	startAll := func() int {
		var ends []func()
		for {
			done, err := l.Reserve(r, "batch", "ann")
			if err != nil {
				wantError(t, "reservations are no reason to reject", l.Check(r, "ann", 0), "")
				for _, end := range ends {
					end()
				}
				return len(ends)
			}
			ends = append(ends, done)
		}
	}
	if got := startAll(); got != 41 {
		t.Errorf("%d lines started before the first result", got)
	}
	l.AddResult("batch", "ann", 3*mb)
	if got := startAll(); got != 3 {
		t.Errorf("%d lines started after a result of 3 MB", got)
	}
}

func TestListKeepsWhatItCannotKnow(t *testing.T) {
	var l Ledger
	want := func(name string, bytes int64) {
		t.Helper()
		if got := l.users["ann"].all; got != bytes {
			t.Errorf("%s: got %d bytes, want %d", name, got, bytes)
		}
	}
	done := l.Open("file", "ann")
	wantError(t, "an upload", l.Grow(Readings{}, "file", "ann", 5), "")
	l.Replace(nil, l.Version(), true)
	want("an upload in progress", 5)
	version := l.Version()
	done()
	l.Replace(nil, version, true)
	want("an upload that ended during the list", 5)
	l.Replace(nil, l.Version(), true)
	want("a deleted file", 0)

	l.AddResult("batch", "ann", 7)
	l.Replace([]Object{{ID: "batch", User: "ann", Bytes: 3, Growing: true}}, l.Version(), true)
	want("a result that the driver has not saved", 7)
	l.Replace([]Object{{ID: "batch", User: "ann", Bytes: 3}}, l.Version(), true)
	want("a batch that has ended", 3)
	l.Replace(nil, l.Version(), false)
	want("a batch on a silent node", 3)
}
