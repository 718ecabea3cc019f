package fleetstate

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// Each response has the responder's time, and what that node has measured of other clocks. A node thus has an offset
// for every node of the fleet, also for one that is away. The offset is the value nearest to zero that the round trip
// allows, so it is exactly zero between synchronized clocks.

const (
	// clocksKind is the record, with the scope Node and no key, that keeps the offsets through a restart.
	clocksKind Kind = "clocks"
	// clockRetention is twice as long as the census remembers an absent node.
	clockRetention = 48 * time.Hour
	// An offset is stored again when it has changed by savedDrift, or after savedAge.
	savedDrift = time.Second
	savedAge   = time.Hour
	// maxLead keeps a clock that is wildly wrong from moving the times of all records.
	maxLead = time.Hour
)

type offsetKey struct{}

// WithClockOffset returns a context for Open that sets the table's clock ahead. The nodes of a test share one clock.
func WithClockOffset(ctx context.Context, offset time.Duration) context.Context {
	return context.WithValue(ctx, offsetKey{}, offset)
}

func clockOf(ctx context.Context) func() time.Time {
	offset, _ := ctx.Value(offsetKey{}).(time.Duration)
	return func() time.Time { return time.Now().Add(offset) }
}

// NodeName identifies a node in the fleet.
type NodeName struct {
	Region string `cbor:"1,keyasint,omitempty"`
	ID     string `cbor:"2,keyasint"`
}

// clock is a measurement of a node's clock by the sender of a message.
type clock struct {
	Node NodeName `cbor:"1,keyasint"`
	// Offset is how far that clock is ahead of the sender's, and At when it was so, on the sender's clock. Both are ms.
	Offset int64 `cbor:"2,keyasint,omitempty"`
	At     int64 `cbor:"3,keyasint"`
}

// clocks holds the latest measurement of each other node.
type clocks struct {
	mu            sync.Mutex // guards the maps
	latest, saved map[NodeName]clock
}

func (c *clocks) all(now time.Time) (all []clock) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, measured := range c.latest {
		if now.Sub(time.UnixMilli(measured.At)) > clockRetention {
			delete(c.latest, name)
			continue
		}
		all = append(all, measured)
	}
	return all
}

// add keeps the later measurement of each node. It reports whether they need to be stored.
func (c *clocks) add(measurements []clock, direct NodeName) (needsSave bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range measurements {
		if m.At <= c.latest[m.Node].At && m.Node != direct { // this node's clock may have been set back
			continue
		}
		c.latest[m.Node] = m
		saved := c.saved[m.Node]
		drift := time.Duration(m.Offset-saved.Offset) * time.Millisecond
		needsSave = needsSave || drift.Abs() >= savedDrift || m.At-saved.At > savedAge.Milliseconds()
	}
	if needsSave {
		c.saved = maps.Clone(c.latest)
	}
	return needsSave
}

func (t *Table) loadClocks() {
	var stored []clock
	if r, ok := t.Get(clocksKind, ""); ok {
		_ = cbor.Unmarshal(r.Value, &stored) // the next exchanges replace an unreadable value
	}
	t.catchUp.hadPeers = len(stored) > 0
	t.clocks.latest = make(map[NodeName]clock)
	t.clocks.add(stored, NodeName{})
}

// measureClocks takes the clocks from a response that has just arrived.
func (t *Table) measureClocks(response message, sentAt time.Time) {
	now := t.now()
	least, most := response.Now-now.UnixMilli(), response.Now-sentAt.UnixMilli()
	offset := min(max(0, least), most)
	measurements := []clock{{response.From, offset, now.UnixMilli()}}
	for _, theirs := range response.Clocks {
		if theirs.Node != t.cfg.Self && theirs.Node != response.From {
			measurements = append(measurements, clock{theirs.Node, theirs.Offset + offset, theirs.At - offset})
		}
	}
	if t.clocks.add(measurements, response.From) {
		value, _ := cbor.Marshal(t.clocks.all(now)) // numbers and texts always encode
		t.Put(Record{Kind: clocksKind, Scope: fanout.Node, Value: value})
	}
}

// Clocks returns what the clock of each known node showed when this node's showed a time.
func (t *Table) Clocks(at time.Time) map[NodeName]time.Time {
	times := map[NodeName]time.Time{t.cfg.Self: at}
	for _, c := range t.clocks.all(t.now()) {
		times[c.Node] = at.Add(time.Duration(c.Offset) * time.Millisecond)
	}
	return times
}

// Now returns the time on the fleet's fastest clock. Versions get this time, so the later of two wins even if its
// writer has a slow clock and has not seen the other.
func (t *Table) Now() time.Time {
	now := t.now()
	var lead time.Duration
	for _, c := range t.clocks.all(now) {
		if offset := time.Duration(c.Offset) * time.Millisecond; offset <= maxLead {
			lead = max(lead, offset)
		}
	}
	return now.Add(lead)
}
