package usage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/store"
)

const day = 24 * time.Hour

var (
	noon    = time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	ada     = Key{"ada", "llm", "small"}
	oneCall = Counts{Calls: 1, InputTokens: 7, CachedTokens: 2, OutputTokens: 3}
)

// memoryStore is a store.KeyValues whose writes fail with err.
type memoryStore struct {
	records map[string][]byte
	err     error
	writes  int
}

func newStore() *memoryStore { return &memoryStore{records: map[string][]byte{}} }

func (s *memoryStore) WritePairs(_ context.Context, pairs []store.Pair) error {
	if s.writes++; s.err != nil {
		return s.err
	}
	for _, p := range pairs {
		if s.records[string(p.Key)] = p.Value; p.Value == nil {
			delete(s.records, string(p.Key))
		}
	}
	return nil
}

func (s *memoryStore) ReadPairs(_ context.Context, from, to []byte, _ int) (pairs []store.Pair, _ error) {
	for key, value := range s.records {
		if string(from) <= key && key < string(to) {
			pairs = append(pairs, store.Pair{Key: []byte(key), Value: value})
		}
	}
	return pairs, nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, s store.KeyValues, now time.Time) *Ledger {
	t.Helper()
	l, err := Open(t.Context(), s, slog.New(slog.DiscardHandler), now)
	must(t, err)
	return l
}

func wantCalls(t *testing.T, l *Ledger, on time.Time, filter Key, want int64) {
	t.Helper()
	totals, err := l.Totals(t.Context(), DayOf(on), filter)
	var got int64
	for _, total := range totals {
		got += total.Calls
	}
	if got != want || err != nil {
		t.Fatalf("%v on %s: got %d calls and %v, want %d", filter, DayOf(on), got, err, want)
	}
}

// exchangeWith runs an exchange. peer returns the ledger that gets the next request.
func exchangeWith(t *testing.T, l *Ledger, now time.Time, peer func() *Ledger) {
	t.Helper()
	transmit := func(sent message) (received message) {
		encoded := encode(sent)
		if len(encoded) > 1<<20 {
			t.Fatalf("a message has %d bytes", len(encoded))
		}
		must(t, cbor.Unmarshal(encoded, &received))
		return received
	}
	must(t, l.exchange(t.Context(), l.firstKept(now), now, func(request message) (message, error) {
		response, err := peer().respond(t.Context(), transmit(request), now)
		return transmit(response), err
	}))
}

func TestManyCallsTakeOneWriteAndOutlastAFullDiskAndARestart(t *testing.T) {
	s := newStore()
	l := open(t, s, noon)
	for range 100 {
		l.Add(ada, oneCall, noon)
	}
	s.err = store.ErrFull
	if err := l.Save(t.Context(), noon.Add(day)); !errors.Is(err, store.ErrFull) {
		t.Fatal(err)
	}
	s.err, s.writes = nil, 0
	must(t, l.Save(t.Context(), noon))
	must(t, l.Save(t.Context(), noon))
	l = open(t, s, noon)
	l.Add(ada, oneCall, noon)
	wantCalls(t, l, noon, ada, 101)
	today, tomorrow := l.TokensToday("llm", "ada", noon), l.TokensToday("llm", "ada", noon.Add(day/2))
	if today != 1010 || tomorrow != 0 || s.writes != 1 {
		t.Errorf("got %d tokens today and %d at midnight, after %d writes", today, tomorrow, s.writes)
	}
}

func TestPastDaysLeaveMemoryAndExpire(t *testing.T) {
	s := newStore()
	l := open(t, s, noon)
	for calls := range int64(2) { // the second call is added after the clock has gone back
		l.Add(ada, oneCall, noon)
		must(t, l.Save(t.Context(), noon.Add(day)))
		must(t, l.Save(t.Context(), noon.Add(399*day)))
		wantCalls(t, l, noon, ada, calls+1)
	}
	if n := len(l.days[DayOf(noon)].rows); n != 0 {
		t.Errorf("%d rows are in memory", n)
	}
	must(t, l.Save(t.Context(), noon.Add(400*day)))
	if len(s.records)+len(l.days) != 0 {
		t.Errorf("%d records and %d days remain", len(s.records), len(l.days))
	}
}

func TestRowsAreBoundedAndLoseNoCall(t *testing.T) {
	l := open(t, nil, noon)
	for i := range 1000 {
		l.Add(Key{"ada", "llm", fmt.Sprint("typo-", i)}, oneCall, noon)
	}
	wantCalls(t, l, noon, Key{Model: Other}, 1000-maxModelsPerUser)
	for i := range 25_000 {
		l.Add(Key{fmt.Sprint(i, strings.Repeat("é", 200)), "llm", "small"}, oneCall, noon)
	}
	l.Add(ada, oneCall, noon)
	if rows, tokens := len(l.days[DayOf(noon)].rows), l.TokensToday("llm", "ada", noon); rows != maxUserRows+1 || tokens != 10_010 {
		t.Errorf("got %d rows, and %d tokens of the first user", rows, tokens)
	}
	pushed, pulled := open(t, nil, noon), open(t, nil, noon)
	exchangeWith(t, l, noon, func() *Ledger { return pushed })
	exchangeWith(t, pulled, noon, func() *Ledger { return pushed })
	wantCalls(t, pulled, noon, Key{}, 26_001)
}

func TestPeerThatRestartsDuringAnExchangeSkipsNoRow(t *testing.T) {
	l, peer, restarted := open(t, nil, noon), open(t, nil, noon), open(t, nil, noon)
	l.Add(ada, oneCall, noon)
	exchangeWith(t, l, noon, func() *Ledger { return peer })
	l.Add(Key{User: "bob"}, oneCall, noon)
	exchangeWith(t, l, noon, func() (next *Ledger) {
		next, peer = peer, restarted
		return next
	})
	exchangeWith(t, restarted, noon, func() *Ledger { return l })
	wantCalls(t, restarted, noon, Key{}, 2)
}

func TestNodesAgreeAfterRestartsAndRestoredBackups(t *testing.T) {
	for seed := range uint64(20) {
		random, now, want := rand.New(rand.NewPCG(seed, 0)), noon, map[time.Time]int64{}
		var stores, backups [3]*memoryStore
		var nodes [3]*Ledger
		for i := range nodes {
			stores[i], backups[i] = newStore(), newStore()
			nodes[i] = open(t, stores[i], now)
		}
		share := func(i int) { exchangeWith(t, nodes[i%3], now, func() *Ledger { return nodes[(i+1)%3] }) }
		for range 300 {
			switch i := random.IntN(3); random.IntN(20) {
			case 0:
				now = now.Add(day)
			case 1:
				backups[i].records = maps.Clone(stores[i].records)
			case 2:
				share(i)
				stores[i].records = maps.Clone(backups[i].records)
				nodes[i] = open(t, stores[i], now)
			case 3:
				must(t, nodes[i].Save(t.Context(), now))
				nodes[i] = open(t, stores[i], now)
			case 4, 5, 6:
				must(t, nodes[i].Save(t.Context(), now))
			case 7, 8:
				share(i)
			default:
				nodes[i].Add(Key{User: fmt.Sprint(random.IntN(3))}, oneCall, now)
				want[now]++
			}
		}
		for i := range nodes {
			share(i)
		}
		for _, l := range nodes {
			for on, calls := range want {
				wantCalls(t, l, on, Key{}, calls)
			}
		}
	}
}

func TestFirstRecordFormatOpensBesideDamagedRecords(t *testing.T) {
	const stored = "\xa4\x01\xa2\x01\x05\x02\x01\x02\x02\x03\xa3\x01\x63ada\x02\x63llm\x03\x65small" +
		"\x04\xa9\x01\x01\x02\x02\x03\x03\x04\x04\x05\x05\x06\x06\x07\x07\x08\x08\x09\x09"
	for _, versions := range []string{"\xa1\x05\x02", "\xff"} {
		s := &memoryStore{records: map[string][]byte{
			"uv/2026-01-31": []byte(versions), "ur/2026-01-31/5/1": []byte(stored), "ur/2026-01-31/6/1": {0xff},
		}}
		l := open(t, s, noon.Add(day))
		got, err := l.Totals(t.Context(), DayOf(noon), Key{})
		must(t, err)
		if len(got) != 1 || got[0] != (Total{ada, Counts{1, 2, 3, 4, 5, 6, 7, 8, 9, 0}}) || l.vectors(0)[DayOf(noon)][5] != 2 {
			t.Errorf("got %v and %v", got, l.vectors(0))
		}
	}
}
