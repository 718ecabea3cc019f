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

	"github.com/aquifer-fleet/aquifer/node/store"
)

// storeKey holds the records as a JSON object.
const storeKey = "region-moves"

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

func (r record) newerThan(other record) bool {
	return cmp.Or(cmp.Compare(r.CommandAt, other.CommandAt), cmp.Compare(r.ChangedAt, other.ChangedAt), cmp.Compare(r.To, other.To)) > 0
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
	store   store.KeyValues
	current atomic.Pointer[map[string]record] // the map is immutable
	mu      sync.Mutex                        // serializes changes
	origins originLog

	saving sync.Mutex // guards saved
	saved  *map[string]record
}

// LoadRecords returns the records of the previous process. With a nil store, a node has only those of other nodes.
func LoadRecords(ctx context.Context, s store.KeyValues) (*Records, error) {
	all := make(map[string]record)
	rs := &Records{store: s, saved: &all}
	if s != nil {
		if err := cmp.Or(readJSON(ctx, s, storeKey, &all), readJSON(ctx, s, originsKey, &rs.origins.current)); err != nil {
			return nil, fmt.Errorf("read the drained regions: %w", err)
		}
	}
	rs.current.Store(&all)
	return rs, nil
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

// merge keeps the newer version of each record.
func (rs *Records) merge(others map[string]record) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for region, r := range others {
		old := rs.of(region)
		next := old
		if r.newerThan(old) {
			next = r
		}
		if next.TakenAt, next.DroppedFor = max(old.TakenAt, r.TakenAt), old.DroppedFor; next != old {
			rs.set(region, next)
		}
	}
}

// update makes a new version of a record, unless edit leaves it unchanged.
func (rs *Records) update(region string, edit func(*record)) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	old := rs.of(region)
	next := old
	if edit(&next); next != old {
		next.ChangedAt = after(old.ChangedAt)
		rs.set(region, next)
	}
}

// after returns the time in Unix ms, or a later one if another node's clock was ahead.
func after(previous int64) int64 { return max(time.Now().UnixMilli(), previous+1) }

func (rs *Records) set(region string, r record) {
	next := maps.Clone(rs.all())
	r.learnedAt = time.Now()
	next[region] = r
	rs.current.Store(&next)
}

// save stores the records if they have changed.
func (rs *Records) save(ctx context.Context) error {
	rs.saving.Lock()
	defer rs.saving.Unlock()
	current := rs.current.Load()
	if rs.store == nil || current == rs.saved {
		return nil
	}
	err := writeJSON(ctx, rs.store, storeKey, current)
	if err == nil {
		rs.saved = current
	}
	return err
}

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
