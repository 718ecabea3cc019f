package failover

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// A region's record is three in the table, because its parts are ordered separately. The key of each is the region.
const (
	// moveKind has the time CommandAt, and a move as its value.
	moveKind fleetstate.Kind = "region move"
	// takeoverKind has the time TakenAt, and no value.
	takeoverKind fleetstate.Kind = "region takeover"
	// droppedKind has the time DroppedFor, and stays on its node.
	droppedKind fleetstate.Kind = "dropped takeover"
)

// formerKey is the pair in which releases up to v0.13.0 have stored the records as a JSON object.
const formerKey = "region-moves"

// settleTime is how long after a record's last change its jobs may still be moving.
const settleTime = time.Minute

// record says where a region's jobs go or have gone.
type record struct {
	Drained bool `json:"drained,omitempty"`
	// All is set for a drain that also moves the work for private addresses.
	All bool `json:"all,omitempty"`
	// Taken is set from a takeover until a node of the region has reached Valkey again.
	Taken bool   `json:"taken,omitempty"`
	To    string `json:"to,omitempty"`
	// Done is set while the drain or the takeover has nothing left to move.
	Done bool `json:"done,omitempty"`
	// CommandAt is the time of the last drain or resume, and ChangedAt that of any change, in Unix ms. They order the versions of a
	// record, so that a node's concurrent change never undoes an operator's.
	CommandAt int64 `json:"command_at"`
	ChangedAt int64 `json:"changed_at"`
	// TakenAt identifies the latest takeover, and only rises. DroppedFor is the latest one whose jobs this node has dropped.
	TakenAt    int64 `json:"taken_at,omitempty"`
	DroppedFor int64 `json:"dropped_for,omitempty"`

	learnedAt time.Time
}

// move is the value of moveKind. The table orders the versions with one time by their bytes, and so by ChangedAt.
type move struct {
	ChangedAt int64  `cbor:"1,keyasint"`
	To        string `cbor:"2,keyasint"`
	Drained   bool   `cbor:"3,keyasint"`
	All       bool   `cbor:"4,keyasint"`
	Taken     bool   `cbor:"5,keyasint"`
	Done      bool   `cbor:"6,keyasint"`
}

// versions returns the table's records for a region's.
func (r record) versions(region string) []fleetstate.Record {
	value, _ := cbor.Marshal(move{r.ChangedAt, r.To, r.Drained, r.All, r.Taken, r.Done}) // it always encodes
	all := []fleetstate.Record{{Kind: moveKind, Key: region, Scope: fanout.Fleet, Time: r.CommandAt, Value: value}}
	if r.TakenAt != 0 {
		all = append(all, fleetstate.Record{Kind: takeoverKind, Key: region, Scope: fanout.Fleet, Time: r.TakenAt})
	}
	if r.DroppedFor != 0 {
		all = append(all, fleetstate.Record{Kind: droppedKind, Key: region, Scope: fanout.Node, Time: r.DroppedFor})
	}
	return all
}

func (r record) mustDrop() bool { return r.TakenAt > r.DroppedFor }

func (r record) vacated() bool { return r.Drained || r.Taken }

func (r record) retired() bool { return r.Drained && r.Done }

// interrupted reports whether a takeover by a region has begun, and has not finished.
func (r record) interrupted(by string) bool { return r.Taken && r.To == by && !r.Done }

// movedWithin reports whether the region's jobs are moving, or may have moved within d.
func (r record) movedWithin(d time.Duration) bool {
	return r.vacated() && !r.Done || time.Since(time.UnixMilli(r.ChangedAt)) < d
}

// Records holds the record of each region. It is safe for concurrent use.
type Records struct {
	table *fleetstate.Table
	// current is written only by the table's watcher. The map is immutable.
	current atomic.Pointer[map[string]record]
	mu      sync.Mutex // serializes this node's changes

	store   store.KeyValues // for the origins; may be nil
	origins originLog
}

// LoadRecords returns the records in a table. s may be nil.
func LoadRecords(ctx context.Context, t *fleetstate.Table, s store.KeyValues) (*Records, error) {
	rs := &Records{table: t, store: s}
	rs.current.Store(&map[string]record{})
	for _, kind := range []fleetstate.Kind{moveKind, takeoverKind, droppedKind} {
		t.Watch(kind, rs.refresh)
	}
	err := t.Migrate(ctx, formerKey, formerKey+"\x00", convertFormer)
	if err == nil && s != nil {
		err = readJSON(ctx, s, originsKey, &rs.origins.current)
	}
	if err != nil {
		return nil, fmt.Errorf("read the drained regions: %w", err)
	}
	return rs, nil
}

func convertFormer(pair store.Pair) (all []fleetstate.Record, _ error) {
	var former map[string]record
	err := json.Unmarshal(pair.Value, &former)
	for region, r := range former {
		all = append(all, r.versions(region)...)
	}
	return all, err
}

// refresh reads the records of the regions that have changed.
func (rs *Records) refresh(changed []fleetstate.Record) {
	next := maps.Clone(rs.all())
	for _, c := range changed {
		command, _ := rs.table.Get(moveKind, c.Key)
		takeover, _ := rs.table.Get(takeoverKind, c.Key)
		dropped, _ := rs.table.Get(droppedKind, c.Key)
		var m move
		_ = cbor.Unmarshal(command.Value, &m) // it may not have arrived yet
		next[c.Key] = record{
			Drained: m.Drained, All: m.All, Taken: m.Taken, To: m.To, Done: m.Done,
			CommandAt: command.Time, ChangedAt: m.ChangedAt,
			TakenAt: takeover.Time, DroppedFor: dropped.Time, learnedAt: time.Now(),
		}
	}
	rs.current.Store(&next)
}

func readJSON(ctx context.Context, from store.KeyValues, key string, into any) error {
	pairs, err := from.ReadPairs(ctx, []byte(key), []byte(key+"\x00"), 1)
	if err != nil || len(pairs) == 0 {
		return err
	}
	return json.Unmarshal(pairs[0].Value, into)
}

func writeJSON(ctx context.Context, to store.KeyValues, key string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return to.WritePairs(ctx, []store.Pair{{Key: []byte(key), Value: text}})
}

func (rs *Records) all() map[string]record { return *rs.current.Load() }

func (rs *Records) of(region string) record { return rs.all()[region] }

// update makes a new version of a record, unless edit leaves it unchanged.
func (rs *Records) update(region string, edit func(*record)) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	old := rs.of(region)
	next := old
	edit(&next)
	if next != old {
		next.ChangedAt = after(old.ChangedAt)
		rs.table.Merge(next.versions(region)...)
	}
}

// after returns the time in Unix ms, or a later one if another node's clock was ahead.
func after(previous int64) int64 { return max(time.Now().UnixMilli(), previous+1) }

// Successor implements redirect.Config.Successor. That region may have passed the jobs on in turn.
func (rs *Records) Successor(region string) (to string) {
	all := rs.all()
	for range len(all) {
		if r := all[cmp.Or(to, region)]; r.vacated() && r.To != "" {
			to = r.To
		}
	}
	return to
}

// Retired implements redirect.Config.Retired.
func (rs *Records) Retired(region string) bool { return rs.of(region).retired() }

// TakenOver reports whether a takeover of a region's jobs has finished, and the region has not returned since.
func (rs *Records) TakenOver(region string) bool { return rs.of(region).Taken && rs.of(region).Done }

// TakenWithin reports whether the takeover of any region has begun within d.
func (rs *Records) TakenWithin(d time.Duration) bool {
	began := func(r record) bool { return time.Since(time.UnixMilli(r.TakenAt)) < d }
	return slices.ContainsFunc(slices.Collect(maps.Values(rs.all())), began)
}

// MovedWithin reports whether any region's work is moving, or may have moved within d.
func (rs *Records) MovedWithin(d time.Duration) bool {
	for _, r := range rs.all() {
		if r.movedWithin(d) {
			return true
		}
	}
	return false
}
