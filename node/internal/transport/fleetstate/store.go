package fleetstate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// A record is a store.Pair. Its key is storePrefix, the kind, a NUL and the key, and its value is the Record.
const (
	storePrefix = "state/"
	storeEnd    = "state0"
)

const (
	// pairsAtOnce is the number of records in one read or write of the store.
	pairsAtOnce = 1000
	// saveTimeout is how long an operator's request waits for its change to be stored.
	saveTimeout   = 10 * time.Second
	pruneInterval = time.Hour
)

func storeKey(r *Record) []byte { return []byte(storePrefix + string(r.Kind) + "\x00" + r.Key) }

func (t *Table) load(ctx context.Context) error {
	if t.cfg.Store == nil {
		return nil
	}
	for from := []byte(storePrefix); ; {
		pairs, err := t.cfg.Store.ReadPairs(ctx, from, []byte(storeEnd), pairsAtOnce)
		if err != nil {
			return fmt.Errorf("read the fleet's state: %w", err)
		}
		if len(pairs) == 0 {
			break
		}
		for _, pair := range pairs {
			r := new(Record)
			if err := cbor.Unmarshal(pair.Value, r); err != nil {
				return fmt.Errorf("read the record %q of the fleet's state: %w", pair.Key, err)
			}
			t.insert(r)
		}
		from = append(pairs[len(pairs)-1].Key, 0)
	}
	for _, log := range t.logs {
		slices.SortFunc(log.versions, func(a, b *Record) int { return cmp.Compare(a.Writer.Number, b.Writer.Number) })
		if n := len(log.versions); n > 0 {
			log.seen = log.versions[n-1].Writer.Number
		}
	}
	t.prune()
	return nil
}

// markUnsaved queues the write of a version. The caller holds t.mu.
func (t *Table) markUnsaved(r *Record) {
	if t.cfg.Store != nil {
		value, _ := cbor.Marshal(r) // a Record always encodes
		t.unsaved = append(t.unsaved, store.Pair{Key: storeKey(r), Value: value})
	}
}

// markDeleted queues the deletion of a record. The caller holds t.mu.
func (t *Table) markDeleted(r *Record) {
	if t.cfg.Store != nil {
		t.unsaved = append(t.unsaved, store.Pair{Key: storeKey(r)})
	}
}

// Save waits until the changes so far are durable. Its error is a fault. The changes stay in effect, and Run retries.
func (t *Table) Save(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	if err := t.save(ctx, saveTimeout); err != nil {
		return err
	}
	written := t.written.Load()
	if t.cfg.Sync == nil || written == t.synced.Load() {
		return nil
	}
	if err := t.cfg.Sync(ctx); err != nil {
		return NotStored(err)
	}
	t.synced.Store(written)
	return nil
}

// NotStored returns the fault for a change that is in effect, and that the store has failed to write.
func NotStored(err error) error {
	const detail = "the change is in effect, but a restart may undo it until the node can store it"
	return &fault.Error{Kind: fault.Unavailable, Detail: detail, RetryAfter: time.Second, Err: err}
}

// Migrate moves the pairs with from <= key < to into the table. It deletes them only once their records are stored, so
// the next start repeats it after a crash, or on a full disk.
func (t *Table) Migrate(ctx context.Context, from, to string, convert func(store.Pair) ([]Record, error)) error {
	for next := []byte(from); t.cfg.Store != nil; {
		pairs, err := t.cfg.Store.ReadPairs(ctx, next, []byte(to), pairsAtOnce)
		if err != nil || len(pairs) == 0 {
			return err
		}
		next = append(slices.Clone(pairs[len(pairs)-1].Key), 0)
		var records []Record
		for i, pair := range pairs {
			converted, err := convert(pair)
			if err != nil {
				return err
			}
			records = append(records, converted...)
			pairs[i].Value = nil
		}
		t.Merge(records...)
		t.change(func() []Record {
			t.unsaved = append(t.unsaved, pairs...) // the store gets them in order
			return nil
		})
	}
	return nil
}

// save writes the changes so far, without a sync. A write that has started continues after the timeout.
func (t *Table) save(ctx context.Context, timeout time.Duration) (err error) {
	if len(t.nextUnsaved()) == 0 {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	done := make(chan error, 1)
	select {
	case t.saving <- struct{}{}:
		go func() {
			defer func() { <-t.saving }()
			done <- t.writeUnsaved(context.WithoutCancel(ctx))
		}()
	case <-waiting.Done():
	}
	select {
	case err = <-done:
	case <-waiting.Done():
		err = waiting.Err()
	}
	if err == nil {
		return nil
	}
	return NotStored(err)
}

func (t *Table) nextUnsaved() []store.Pair {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.unsaved[:min(len(t.unsaved), pairsAtOnce)]
}

// writeUnsaved writes the queued changes in order. The caller holds the saving slot.
func (t *Table) writeUnsaved(ctx context.Context) error {
	for {
		pairs := t.nextUnsaved()
		if len(pairs) == 0 {
			return nil
		}
		if err := t.cfg.Store.WritePairs(ctx, pairs); err != nil {
			return err
		}
		t.written.Add(1)
		t.mu.Lock()
		t.unsaved = t.unsaved[len(pairs):]
		if len(t.unsaved) == 0 {
			t.unsaved = nil // frees the array
		}
		t.mu.Unlock()
	}
}

// keepSaved stores the changes and prunes the table until ctx ends.
func (t *Table) keepSaved(ctx context.Context) {
	pruning := time.NewTicker(pruneInterval)
	defer pruning.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-pruning.C:
			t.prune()
		case <-t.changed:
		}
		for range ctxtime.Rounds(ctx, time.Second) {
			if t.save(ctx, saveTimeout) == nil { // the node reports a failing disk
				break
			}
		}
	}
}
