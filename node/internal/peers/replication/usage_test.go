package replication_test

import (
	"errors"
	"log/slog"
	"strconv"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/usage"
)

func TestUsageOutlastsADiskOrValkeysData(t *testing.T) {
	w, now, logger := newWorld(t), time.Now(), slog.New(slog.DiscardHandler)
	r, err := replication.NewValkey(
		replication.Config{Keys: []string{"secret"}, Logger: logger},
		replication.ValkeyConfig{Target: link.Target{URL: w.URL()}, Group: "default"})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	compare := func(l *usage.Ledger) *usage.Ledger {
		if err := l.CompareCopies(t.Context(), r, now); err != nil {
			t.Fatal(err)
		}
		return l
	}
	onEmptyDisk := func() *usage.Ledger {
		l, _ := usage.Open(t.Context(), nil, logger, now) // it has no store that could fail
		return compare(l)
	}
	const users = 600
	lastYear, l := now.AddDate(-1, 0, 0), onEmptyDisk()
	for i := range users {
		l.Add(usage.Key{User: strconv.Itoa(i)}, usage.Counts{Calls: 1}, lastYear)
	}
	for process := range int64(3) {
		for range 2 {
			l.Add(usage.Key{User: "ada", Route: "llm"}, usage.Counts{InputTokens: 5}, now)
			if process == 1 {
				w.Do("FLUSHALL")
			}
			compare(l)
		}
		l = onEmptyDisk()
		past, err := l.Totals(t.Context(), usage.DayOf(lastYear), usage.Key{})
		if today := l.TokensToday("llm", "ada", now); today != 10*(process+1) || len(past) != users || err != nil {
			t.Errorf("after process %d: got %d tokens today, %d earlier rows and %v", process, today, len(past), err)
		}
	}
}

func TestUsageOutlastsAKeyRotation(t *testing.T) {
	w, now, logger := newWorld(t), time.Now(), slog.New(slog.DiscardHandler)
	for step, keys := range [][]string{{"old"}, {"old", "new"}, {"new", "old"}, {"new"}} {
		r, err := replication.NewValkey(
			replication.Config{Keys: keys, Logger: logger},
			replication.ValkeyConfig{Target: link.Target{URL: w.URL()}, Group: "default"})
		if err != nil {
			t.Fatal(err)
		}
		l, _ := usage.Open(t.Context(), nil, logger, now) // each step starts on an empty disk
		l.Add(usage.Key{User: "ada", Route: "llm"}, usage.Counts{InputTokens: 1}, now)
		err = errors.Join(r.ReencryptUsage(t.Context(), usage.DayOf(now), usage.DayOf(now)), l.CompareCopies(t.Context(), r, now))
		if got := l.TokensToday("llm", "ada", now); got != int64(step+1) || err != nil {
			t.Errorf("with the keys %q: got %d tokens and %v, want %d", keys, got, err, step+1)
		}
		r.Close()
	}
}

func TestDeletedUserLosesTheNameInValkey(t *testing.T) {
	w, now, logger := newWorld(t), time.Now(), slog.New(slog.DiscardHandler)
	r, err := replication.NewValkey(
		replication.Config{Keys: []string{"secret"}, Logger: logger},
		replication.ValkeyConfig{Target: link.Target{URL: w.URL()}, Group: "default"})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	onEmptyDisk := func() *usage.Ledger {
		l, _ := usage.Open(t.Context(), nil, logger, now) // it has no store that could fail
		return l
	}
	writer, reader := onEmptyDisk(), onEmptyDisk()
	writer.Add(usage.Key{User: "ada", Route: "llm"}, usage.Counts{InputTokens: 5}, now)
	writer.Add(usage.Key{User: "bob", Route: "llm"}, usage.Counts{InputTokens: 7}, now)
	written := writer.CompareCopies(t.Context(), r, now)
	_, renamed := onEmptyDisk().Anonymize(t.Context(), "ada", func(int64) bool { return true }, r)
	if err := errors.Join(written, renamed, reader.CompareCopies(t.Context(), r, now)); err != nil {
		t.Fatal(err)
	}
	for user, want := range map[string]int64{"ada": 0, usage.Deleted: 5, "bob": 7} {
		if got := reader.TokensToday("llm", user, now); got != want {
			t.Errorf("%s has %d tokens, want %d", user, got, want)
		}
	}
}
