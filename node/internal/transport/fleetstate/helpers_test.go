package fleetstate

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// disk is a store.KeyValues that can be full.
type disk struct {
	mu    sync.Mutex
	pairs map[string][]byte
	full  bool
}

func (d *disk) setFull(full bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.full = full
}

func (d *disk) WritePairs(_ context.Context, pairs []store.Pair) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.full {
		return store.ErrFull
	}
	for _, p := range pairs {
		d.pairs[string(p.Key)] = p.Value
		if p.Value == nil {
			delete(d.pairs, string(p.Key))
		}
	}
	return nil
}

func (d *disk) ReadPairs(_ context.Context, from, to []byte, limit int) (pairs []store.Pair, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(d.pairs)) {
		if key >= string(from) && key < string(to) && len(pairs) < limit {
			pairs = append(pairs, store.Pair{Key: []byte(key), Value: d.pairs[key]})
		}
	}
	return pairs, nil
}

// fleet is a network of tables. A node's name is its region's letter and a digit. A region's address leads to any of its
// nodes, as a load balancer's does.
type fleet struct {
	t     *testing.T
	names []string
	disks map[string]*disk
	skew  map[string]time.Duration
	stops map[string]func()

	mu     sync.Mutex // guards the fields below
	tables map[string]*Table
	cutOff map[string]bool
	bytes  int
}

func newFleet(t *testing.T, skew map[string]time.Duration, names ...string) *fleet {
	f := &fleet{
		t: t, names: names, skew: skew,
		disks: map[string]*disk{}, stops: map[string]func(){}, tables: map[string]*Table{}, cutOff: map[string]bool{},
	}
	for _, name := range names {
		f.disks[name] = &disk{pairs: map[string][]byte{}}
		f.start(name)
	}
	t.Cleanup(func() {
		for _, name := range names {
			f.stop(name)
		}
	})
	time.Sleep(idleInterval + 2*time.Second)
	return f
}

func (f *fleet) start(name string) *Table {
	table, err := Open(f.t.Context(), Config{
		Self: NodeName{name[:1], name}, Store: f.disks[name], Members: link{f, name, false}, Regions: link{f, name, true},
		Unlisted: func() bool { return false }, Released: func() {},
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		f.t.Fatal(err)
	}
	table.now = func() time.Time { return time.Now().Add(f.skew[name]) }
	f.locked(func() { f.tables[name] = table })
	ctx, cancel := context.WithCancel(f.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = table.Run(ctx) })
	f.stops[name] = func() { cancel(); running.Wait() }
	return table
}

func (f *fleet) stop(name string) {
	f.locked(func() { delete(f.tables, name) })
	f.stops[name]()
}

func (f *fleet) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fleet) cut(name string, cut bool) { f.locked(func() { f.cutOff[name] = cut }) }

func (f *fleet) at(name string) (table *Table) {
	f.locked(func() { table = f.tables[name] })
	return table
}

func (f *fleet) value(name, key string) string {
	r, _ := f.at(name).Get("test", key)
	return string(r.Value)
}

// confirm calls Confirmed for the fleet, and returns the names of the missing.
func (f *fleet) confirm(name string) []string {
	peers := &fanout.Peers{Members: link{f, name, false}, Regions: link{f, name, true}, Census: noneAway{}}
	missing, err := f.at(name).Confirmed(f.t.Context(), fanout.Fleet, peers)
	if err != nil {
		f.t.Fatal(err)
	}
	return fanout.Names(missing)
}

func fact(key, value string) Record {
	return Record{Kind: "test", Key: key, Scope: fanout.Fleet, Value: []byte(value)}
}

// link is a node's members, or its other regions.
type link struct {
	*fleet
	self    string
	regions bool
}

func (link) Ready() error { return nil }

func (link) AllAsleep() bool { return false }

func (l link) PeerIDs() (ids []string) {
	for _, name := range l.names {
		sameRegion := name[0] == l.self[0]
		switch {
		case l.regions && !sameRegion:
			ids = append(ids, name[:1])
		case !l.regions && sameRegion && name != l.self:
			ids = append(ids, name)
		}
	}
	return slices.Compact(ids)
}

func (l link) Post(ctx context.Context, id, path string, body []byte) ([]byte, error) {
	var reachable []*Table
	l.locked(func() {
		for name, table := range l.tables {
			if (name == id || name[:1] == id) && !l.cutOff[name] && !l.cutOff[l.self] {
				reachable = append(reachable, table)
			}
		}
	})
	time.Sleep(time.Millisecond)
	if len(reachable) == 0 {
		return nil, errors.New("no route")
	}
	w := httptest.NewRecorder()
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, path, bytes.NewReader(body))
	reachable[rand.N(len(reachable))].ServeHTTP(w, r)
	time.Sleep(time.Millisecond)
	l.locked(func() { l.bytes += len(body) + w.Body.Len() })
	return w.Body.Bytes(), nil
}

type noneAway struct{}

func (noneAway) Away(context.Context, []string, bool) []string { return nil }
func (noneAway) Cleared(string) bool                           { return false }
func (noneAway) Lost(bool) ([]string, error)                   { return nil, nil }
func (noneAway) Retired(string) bool                           { return false }
