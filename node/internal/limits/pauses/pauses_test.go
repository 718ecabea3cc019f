package pauses

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// fakeNode is the pools and the store of a Service.
type fakeNode struct {
	paused   func(Backend) bool
	stored   map[string]store.Override
	writeErr error
}

func (*fakeNode) Members() []Backend {
	return []Backend{
		{Pool: "llm", Name: "eu", URL: "https://eu.test/openai"},
		{Pool: "llm", Name: "gpu@10.0.0.1", URL: "http://gpu.test:8000", IP: netip.MustParseAddr("10.0.0.1")},
		{Pool: "llm", Name: "gpu@::2", URL: "http://gpu.test:8000", IP: netip.MustParseAddr("::2")},
	}
}

func (n *fakeNode) SetPaused(paused func(Backend) bool) { n.paused = paused }

func (n *fakeNode) Override(_ context.Context, name string, o store.Override) error {
	if n.writeErr == nil {
		n.stored[name] = o
	}
	return n.writeErr
}

func (n *fakeNode) Overrides(context.Context, time.Time) (map[string]store.Override, error) {
	return n.stored, nil
}

func (n *fakeNode) load(t *testing.T) *Service {
	t.Helper()
	s, err := Load(t.Context(), Config{Pools: n, Store: n, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSelectByNameOrAddress(t *testing.T) {
	s := new(fakeNode).load(t)
	for want, names := range map[string][]string{
		"[llm/eu]":           {"eu", "EU.test", "eu.test:443", "https://eu.test", "https://eu.test/openai/"},
		"[llm/gpu]":          {"gpu", "gpu.test:8000", "dns+http://gpu.test:8000"},
		"[llm/gpu@10.0.0.1]": {"gpu@10.0.0.1", "10.0.0.1", "10.0.0.1:8000"},
		"[llm/gpu@::2]":      {"::2", "[::2]:8000"},
		"[]":                 {"", "llm", "gpu.test:8001", "https://eu.test/other"},
	} {
		for _, name := range names {
			if got := fmt.Sprint(slices.Compact(s.Select("", name).keys)); got != want {
				t.Errorf("%q selects %s, want %s", name, got, want)
			}
		}
	}
}

func TestLaterChangeWinsOverAClockThatIsAhead(t *testing.T) {
	n := &fakeNode{stored: map[string]store.Override{}}
	stale := records{"llm/gpu": {Paused: true, At: time.Now().Add(time.Hour).UnixMilli()}}
	s := n.load(t)
	s.merge(stale)
	s.Set(t.Context(), s.Select("", "10.0.0.1"), false)
	s = n.load(t)
	s.merge(stale)
	if got := s.Paused().Backends; len(got) != 1 || got[0].Name != "gpu@::2" {
		t.Errorf("got %+v", got)
	}
}

func TestPauseAppliesWithAFullDiskAndIsStoredLater(t *testing.T) {
	n := &fakeNode{stored: map[string]store.Override{}, writeErr: syscall.ENOSPC}
	s := n.load(t)
	if err := s.Set(t.Context(), s.Select("", "eu"), true); err == nil || !n.paused(n.Members()[0]) {
		t.Errorf("got %v and %+v", err, s.Paused())
	}
	n.writeErr = nil
	if err := s.save(t.Context(), time.Minute); err != nil || len(n.load(t).Paused().Backends) != 1 {
		t.Errorf("got %v and %+v", err, n.stored)
	}
}

func TestOnlyRecordsOfFormerBackendsAreDropped(t *testing.T) {
	former := make(records)
	for i := range int64(2 * maxRecords) {
		former[fmt.Sprint("llm/", i)] = record{Paused: true, At: 2 + i}
	}
	kept := records{"llm/eu": {Paused: true, At: 1}}.with(former, new(fakeNode).Members())
	if len(kept) != maxRecords+1 || !kept["llm/eu"].Paused {
		t.Errorf("kept %d records, and %+v", len(kept), kept["llm/eu"])
	}
}

// v0.10.0 keeps only the key and the time of a record, and returns the ones that it has stored after a rollback.
func TestOnlyTheLatestLimitOfEachScopeIsKept(t *testing.T) {
	key := func(scope string, rps float64) string {
		return limit{limitName{scope, "pool@a b"}, store.Override{RPS: rps}}.key()
	}
	rs := records{
		key("iad", 1): {At: 1}, key(allRegions, 2): {At: 2}, key(allRegions, 0.5): {At: 3}, key("", 4): {At: 4},
		key(nodePrefix+"self", 5): {At: 5}, key(nodePrefix+"other", 6): {At: 6},
	}
	rs.dropReplacedLimits(nodePrefix + "self")
	var kept []float64
	for k, r := range rs {
		l, _ := parseLimit(k, r)
		if kept = append(kept, l.RPS); l.host != "pool@a b" || pausesHost(k, r) {
			t.Errorf("%s was read as %+v", k, l)
		}
	}
	if slices.Sort(kept); !slices.Equal(kept, []float64{0.5, 4, 5}) {
		t.Errorf("kept %v", rs)
	}
}
