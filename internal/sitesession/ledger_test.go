package sitesession

import (
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestLedgerDeletesOnlyTheOldestOfAVisitorAboveTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var deleted []string
		l := Ledger{Quota: func() int64 { return 7 << 20 }, Delete: func(session string) { deleted = append(deleted, session) }}
		add := func(visitor, session string, g Growth) {
			l.Add(visitor, session, g)
			time.Sleep(time.Second)
		}
		message := Growth{Bytes: 2 << 20, Entries: 1, Retained: 1}
		for range 100 { // a feed counts with what its transcript retains
			add("ada", "feed", message)
		}
		add("ada", "chat", message)
		for _, session := range []string{"a", "b", "c", "a", "d", "e"} {
			add("eve", session, message)
		}
		add("bob", "only", Growth{Bytes: 8 << 20, Entries: 1, Retained: 1})
		if want := []string{"b", "c"}; !slices.Equal(deleted, want) {
			t.Errorf("deleted %q, want %q", deleted, want)
		}
	})
}

func TestFullLedgerRemembersHeavyVisitors(t *testing.T) {
	l := Ledger{Quota: func() int64 { return 1 << 40 }}
	l.Add("eve", "large", Growth{Bytes: 1 << 19, Entries: 1, Retained: 1})
	for i := range maxTranscripts {
		l.Add(strconv.Itoa(i), "empty", Growth{})
	}
	if l.count != 2 || l.accounts["eve"] == nil {
		t.Errorf("%d transcripts are left, and the heavy visitor's account is %v", l.count, l.accounts["eve"])
	}
}
