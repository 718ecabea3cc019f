package usage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/store"
)

func visitor(n int) Key {
	return Key{User: fmt.Sprintf("ip-11.%d.%d.%d", n>>16, n>>8&255, n&255), Route: "site"}
}

// oldHistory returns a ledger with a row for each visitor, as v0.10.0 wrote them, and one call of Ada on each day.
func oldHistory(t *testing.T, now time.Time, days, visitors int) *Ledger {
	l := open(t, nil, now)
	for d := range days {
		at := now.Add(-time.Duration(d) * day)
		l.Add(ada, oneCall, at)
		for i := range visitors {
			l.Add(visitor(d*visitors+i), Counts{Calls: 1}, at)
		}
	}
	return l
}

func TestFullTableCountsVisitorsAndUsersWithALimit(t *testing.T) {
	l := oldHistory(t, noon, 1, maxUserRows)
	l.HasLimit = func(key Key, usesTokens bool) bool { return key.User == "bob" && usesTokens }
	for _, user := range []string{"bob", "cy", "bob"} {
		l.Add(Key{user, "llm", "small"}, oneCall, noon)
	}
	l.Add(l.PlainKey(Key{User: "ip-2001:db8::", Route: "site"}), Counts{Calls: 1}, noon)
	if bob, cy := l.TokensToday("llm", "bob", noon), l.TokensToday("llm", "cy", noon); bob != 20 || cy != 0 {
		t.Errorf("Bob has %d tokens and Cy %d, want 20 and 0", bob, cy)
	}
	wantCalls(t, l, noon, Key{User: Visitors}, 1)
}

func TestLongReportAddsUpOldVisitors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the day is 2000-01-01
		const visitors = maxModelRows + 2000 // so that some have the model Other
		l := oldHistory(t, time.Now(), maxReportRows/visitors+1, visitors)
		l.Add(Key{"ip-192.0.2.1", "llm", ""}, oneCall, time.Now())
		for query, rows := range map[string][]string{
			"": {
				"2000-01-01,(visitors),site,,12000,", "1999-12-24,(visitors),site,,12000,", "1999-12-24,ada,llm,small,1,", "2000-01-01,ip-192.0.2.1,llm,",
			},
			"from=today":          {"2000-01-01,ip-11.0.0.7,site,,1,"},
			"user_id=ip-11.0.0.7": {"2000-01-01,ip-11.0.0.7,site,,1,"},
		} {
			w := httptest.NewRecorder()
			(&Reporter{Ledger: l}).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/usage?format=csv&"+query, nil))
			for _, want := range rows {
				if !strings.Contains(w.Body.String(), want) {
					t.Errorf("%q: got %.300s, want %s", query, w.Body, want)
				}
			}
		}
	})
}

// ledgerCopies serves the rows of a ledger as Copies, and calls onRead before each read.
type ledgerCopies struct {
	Copies
	source *Ledger
	onRead func()
}

func (c ledgerCopies) UsageVersions(_ context.Context, first, _ Day) (map[Day]map[uint64]uint64, error) {
	versions := make(map[Day]map[uint64]uint64)
	for day, v := range c.source.vectors(first) {
		versions[day] = v
	}
	return versions, nil
}

func (c ledgerCopies) ReadUsage(ctx context.Context, day Day, writer uint64) (values [][]byte, _ error) {
	c.onRead()
	rows, err := c.source.rowsOf(ctx, day, func(r *row) bool { return r.ID.Writer == writer })
	for _, r := range rows {
		values = append(values, encode(r))
	}
	return values, err
}

func TestHistoryIsReadInBoundedMemory(t *testing.T) {
	const days, visitors = 20, 2500
	source := oldHistory(t, noon, days, visitors)
	exchange := func(from, to *Ledger, step func()) error {
		return from.exchange(t.Context(), from.firstKept(noon), noon, func(request message) (message, error) {
			step()
			return to.respond(t.Context(), request, noon)
		})
	}
	for name, read := range map[string]func(l *Ledger, step func()) error{
		"from Valkey": func(l *Ledger, step func()) error {
			return l.CompareCopies(t.Context(), ledgerCopies{source: source, onRead: step}, noon)
		},
		"pulled": func(l *Ledger, step func()) error { return exchange(l, source, step) },
		"pushed": func(l *Ledger, step func()) error { return exchange(source, l, step) },
	} {
		t.Run(name, func(t *testing.T) {
			s, peak := newStore(), 0
			l := open(t, s, noon)
			measure := func() {
				rows := 0
				for _, table := range l.days {
					rows += len(table.rows)
				}
				peak = max(peak, rows)
			}
			s.err = store.ErrFull
			if err := read(l, measure); name != "pushed" && !errors.Is(err, store.ErrFull) {
				t.Errorf("on a full disk: got %v", err)
			}
			wantCalls(t, l, noon, Key{}, visitors+1)
			s.err = nil
			must(t, read(l, measure))
			if peak > 3*maxUnsavedHistory {
				t.Errorf("%d rows were in memory", peak)
			}
			for d := range time.Duration(days) {
				wantCalls(t, l, noon.Add(-d*day), Key{}, visitors+1)
			}
		})
	}
}

func TestFewerDaysDeleteOldRowsAndPeersDoNotReturnThem(t *testing.T) {
	peer, s := oldHistory(t, noon, 3, 5), newStore()
	l := open(t, s, noon)
	exchangeWith(t, l, noon, func() *Ledger { return peer })
	must(t, l.Save(t.Context(), noon))
	l = open(t, s, noon)
	l.Days = 1
	must(t, l.Save(t.Context(), noon))
	exchangeWith(t, l, noon, func() *Ledger { return peer })
	exchangeWith(t, peer, noon, func() *Ledger { return l })
	must(t, l.compareCopies(t.Context(), ledgerCopies{source: peer, onRead: func() {}}, DayOf(noon)-1, noon))
	if len(s.records) != 7 || len(l.days) != 1 {
		t.Errorf("%d days remain, with the records %q", len(l.days), slices.Sorted(maps.Keys(s.records)))
	}
}
