package pauses

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// fakeNode is the pools, the hosts and the store of a Service. The store has no store.KeyValues.
type fakeNode struct {
	Hosts
	paused   func(Backend) bool
	stored   map[string]store.Override
	writeErr error
	applied  []string // the changes of hosts
}

func newFakeNode() *fakeNode { return &fakeNode{stored: make(map[string]store.Override)} }

func (n *fakeNode) Pause(_ context.Context, host string, paused bool) error {
	n.applied = append(n.applied, fmt.Sprint(host, " ", paused))
	return nil
}

func (n *fakeNode) Limit(_ context.Context, host string, o store.Override) error {
	n.applied = append(n.applied, fmt.Sprint(host, " ", o.RPS))
	return nil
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
	switch {
	case n.writeErr != nil:
	case o.Empty():
		delete(n.stored, name)
	default:
		n.stored[name] = o
	}
	return n.writeErr
}

func (n *fakeNode) Overrides(context.Context, time.Time) (map[string]store.Override, error) {
	return n.stored, nil
}

func (n *fakeNode) load(t *testing.T) *Service {
	t.Helper()
	table, _ := fleetstate.Open(t.Context(), fleetstate.Config{}) // only a store can fail it
	s, err := Load(t.Context(), Config{
		Pools: n, Hosts: n, Table: table, Store: n, TableInMemory: true, NodeID: "self", Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSelectByNameOrAddress(t *testing.T) {
	s := newFakeNode().load(t)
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
	n := newFakeNode()
	stale := formerRecords{"llm/gpu": {Paused: true, At: time.Now().Add(time.Hour).UnixMilli()}}
	s := n.load(t)
	s.cfg.Table.Merge(s.convert(stale)...)
	s.Set(t.Context(), s.Select("", "10.0.0.1"), false)
	s = n.load(t)
	s.cfg.Table.Merge(s.convert(stale)...)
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
	if err := s.save(t.Context()); err != nil || len(n.load(t).Paused().Backends) != 1 {
		t.Errorf("got %v and %+v", err, n.stored)
	}
}

func TestOnlyRecordsOfFormerBackendsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, former := newFakeNode().load(t), formerRecords{"llm/eu": {Paused: true, At: 1}}
		for i := range int64(2 * maxUnused) {
			former[fmt.Sprint("llm/", i)] = formerRecord{Paused: true, At: 2 + i}
		}
		s.cfg.Table.Merge(s.convert(former)...)
		s.expireUnused()
		time.Sleep(unusedRetention)
		if kept := readRecords(s.cfg.Table, "").backends; len(kept) != maxUnused+1 || !kept[key{"llm", "eu"}].Paused {
			t.Errorf("kept %d records, and %+v", len(kept), kept[key{"llm", "eu"}])
		}
	})
}

func TestFormerRecordsAreKeptAndNotAppliedAgain(t *testing.T) {
	n := newFakeNode()
	for i, name := range []string{
		`limit "iad" "pool@a b" 1 0 0`, `limit "*" "pool@a b" 2 0 0`, `limit "" "pool@a b" 4 0 0`,
		`limit "node self" "pool@a b" 5 0 0`, `limit "node other" "pool@a b" 6 0 0`, "llm/eu", "api.test/all calls",
	} {
		n.stored[OverridePrefix+name] = store.Override{Paused: name[:5] != "limit", SetAt: int64(i + 1), MaxConcurrent: 1}
	}
	for start := range 2 {
		s := n.load(t)
		limit, _ := s.current().limitOf("pool@a b")
		if err := s.save(t.Context()); err != nil || limit.RPS != 5 || !n.paused(n.Members()[0]) || n.applied != nil {
			t.Errorf("start %d: got %v and %+v, and applied %q", start, err, limit, n.applied)
		}
		if _, ok := n.stored[OverridePrefix+"llm/eu"]; ok {
			t.Errorf("start %d: the former record is still stored", start)
		}
	}
}

func TestCommandThatACrashHasInterruptedIsAppliedOnce(t *testing.T) {
	n := newFakeNode()
	s := n.load(t)
	s.cfg.Table.Merge(s.recordsOf(routeKey("api.test"), record{Paused: true, At: 1})...)
	s.saveCopies(t.Context())
	for range 2 {
		n.load(t).save(t.Context())
	}
	if !slices.Equal(n.applied, []string{"api.test true"}) {
		t.Errorf("applied %q", n.applied)
	}
}
