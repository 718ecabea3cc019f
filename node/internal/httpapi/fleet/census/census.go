// Package census keeps the last known state of every node of a fleet. After a node has gone, it shows how many jobs the node held, and
// whether its stop was planned. Discovery shows neither: on Fly.io, a lost region and a stopped one both have no addresses.
//
// Only reports to the operator use the census. No decision about a job depends on it.
package census

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// Path is the route at which a node receives entries.
	Path     = "/internal/cluster/census"
	storeKey = "census"
	// A node sends its own entry within a second of a change, and all entries once in each fullInterval.
	fullInterval = 10 * time.Second
	sendTimeout  = time.Second
	// ttl is the default time that a job may wait.
	ttl = 24 * time.Hour
)

// Entry is the state of a node at some time.
type Entry struct {
	ID      string `json:"id"`
	Region  string `json:"region,omitempty"`
	Address string `json:"address,omitempty"` // within its cluster
	At      int64  `json:"at"`                // Unix ms on its clock
	// Jobs counts its unfinished jobs and pending webhooks, and Uncopied those without a copy in Valkey.
	Jobs     int `json:"jobs"`
	Uncopied int `json:"uncopied"`
	// Leaving means that it was shutting down, or that a drain had emptied it.
	Leaving bool `json:"leaving,omitempty"`
}

// Age returns the time since the entry was made.
func (e Entry) Age(now time.Time) time.Duration { return max(now.Sub(time.UnixMilli(e.At)), 0) }

// Fresh reports whether the node may still be running. An entry needs two exchanges to reach all nodes of another region.
func (e Entry) Fresh(now time.Time) bool { return e.Age(now) < 3*fullInterval }

// Latest returns the latest entry of each node, ordered by ID. It reorders its argument.
func Latest(entries []Entry) []Entry {
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(b.At, a.At)) })
	return slices.CompactFunc(entries, func(a, b Entry) bool { return a.ID == b.ID })
}

// LastOf returns the latest entry of a region's nodes.
func LastOf(entries []Entry, region string) (last Entry, ok bool) {
	for _, e := range entries {
		if e.Region == region && e.At >= last.At {
			last, ok = e, true
		}
	}
	return last, ok
}

// Table holds the latest entry of each node. It is safe for concurrent use.
type Table struct {
	// Self returns this node's entry, without its time.
	Self func() Entry
	// Peers holds the other members, and the other regions.
	Peers []exchange.Peers
	// Records keeps the entries of absent nodes through a restart. It may be nil.
	Records store.KeyValues

	mu      sync.Mutex // guards entries
	entries map[string]Entry
}

// Add keeps the entries that are no older than those in the table.
func (t *Table) Add(entries ...Entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.entries == nil {
		t.entries = make(map[string]Entry)
	}
	for _, e := range entries {
		if e.At >= t.entries[e.ID].At {
			t.entries[e.ID] = e
		}
	}
}

// Entries returns all entries, including this node's, ordered by ID.
func (t *Table) Entries() []Entry {
	t.Add(stamped(t.Self()))
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.entries, func(_ string, e Entry) bool { return e.Age(time.Now()) > ttl })
	return Latest(slices.Collect(maps.Values(t.entries)))
}

func stamped(e Entry) Entry {
	e.At = time.Now().UnixMilli()
	return e
}

// ServeHTTP serves Path.
func (t *Table) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(entries []Entry) ([]Entry, error) {
		t.Add(entries...)
		return nil, nil
	})
}

// sent is what a peer has last been sent.
type sent struct {
	own    Entry
	fullAt time.Time
}

// Run sends entries to the peers, and stores those of absent nodes, until ctx ends.
func (t *Table) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for _, peers := range t.Peers {
		rounds := &exchange.Rounds[sent]{Peers: peers, Enabled: func() bool { return true }}
		rounds.Update = func(ctx context.Context, id string, last *sent) { t.update(ctx, peers, id, last) }
		running.Go(func() { _ = rounds.Run(ctx) }) // it returns nil
	}
	if t.Records != nil {
		t.persist(ctx)
	}
	return nil
}

func (t *Table) update(ctx context.Context, peers exchange.Peers, id string, last *sent) {
	next := sent{t.Self(), last.fullAt}
	entries := []Entry{stamped(next.own)}
	if time.Since(last.fullAt) >= fullInterval {
		entries, next.fullAt = t.Entries(), time.Now()
	}
	if next == *last {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	if _, err := exchange.Send(ctx, peers, id, Path, entries); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		next.own = Entry{} // the next round repeats it
	}
	*last = next
}

// Flush sends this node's entry to all peers now.
func (t *Table) Flush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	own := []Entry{stamped(t.Self())}
	var sending sync.WaitGroup
	for _, peers := range t.Peers {
		sending.Go(func() {
			exchange.AskAll(peers, func(id string) ([]Entry, error) { return exchange.Send(ctx, peers, id, Path, own) })
		})
	}
	sending.Wait()
}

// persist restores the entries of absent nodes, and then stores them whenever they change. A stable fleet writes nothing.
func (t *Table) persist(ctx context.Context) {
	saved := []byte("[]")
	pairs, _ := t.Records.ReadPairs(ctx, []byte(storeKey), []byte(storeKey+"\x00"), 1) // the peers have them too
	for _, pair := range pairs {
		var entries []Entry
		if saved = pair.Value; json.Unmarshal(saved, &entries) == nil {
			t.Add(entries...)
		}
	}
	for ctxtime.Sleep(ctx, fullInterval) {
		absent := slices.DeleteFunc(t.Entries(), func(e Entry) bool { return e.Fresh(time.Now()) && !e.Leaving })
		text, _ := json.Marshal(absent) // every field can be encoded
		if !bytes.Equal(text, saved) && t.Records.WritePairs(ctx, []store.Pair{{Key: []byte(storeKey), Value: text}}) == nil {
			saved = text
		}
	}
}
