package usage

import (
	"bytes"
	"testing"
	"time"
)

func always(int64) bool { return true }

func exchangeAll(t *testing.T, a, b *Ledger, now time.Time) {
	t.Helper()
	must(t, a.exchange(t.Context(), 0, now, func(m message) (message, error) { return b.respond(t.Context(), m, now) }))
}

func TestNameDoesNotReturnFromAWriterThatWasCutOff(t *testing.T) {
	now, disk := time.Now(), newStore()
	earlier := now.Add(-2 * day)
	here, cutOff := open(t, disk, now), open(t, nil, now)
	cutOff.Add(ada, oneCall, earlier)
	exchangeAll(t, here, cutOff, now)
	must(t, here.Save(t.Context(), now))
	cutOff.Add(ada, oneCall, earlier)
	if renamed, err := here.Anonymize(t.Context(), "ada", always, nil); renamed != 1 || err != nil {
		t.Fatalf("renamed %d rows: %v", renamed, err)
	}
	here = open(t, disk, now)
	exchangeAll(t, here, cutOff, now)
	must(t, here.Save(t.Context(), now))
	wantCalls(t, here, earlier, Key{}, 2)
	wantCalls(t, here, earlier, Key{User: Deleted}, 2)
	for key, value := range disk.records {
		if bytes.Contains(value, []byte("ada")) {
			t.Errorf("%s has the name", key)
		}
	}
}

func TestLaterUsageKeepsItsName(t *testing.T) {
	now := time.Now()
	l, earlier := open(t, newStore(), now), now.Add(-2*day)
	l.Add(ada, oneCall, earlier)
	l.Add(ada, oneCall, now)
	_, err := l.Anonymize(t.Context(), "ada", func(at int64) bool { return at < now.Add(-day).UnixMilli() }, nil)
	must(t, err)
	wantCalls(t, l, earlier, Key{User: Deleted}, 1)
	wantCalls(t, l, now, ada, 1)
	if totals, _ := l.Totals(t.Context(), DayOf(now), Key{}); len(totals) != 1 {
		t.Errorf("the report shows the mark: %v", totals)
	}
}
