// Package undelivered tracks the receivers whose webhooks were rejected or have failed, for the fleet's report.
//
// The store has no index of such jobs, and a search would read its whole history. A Log therefore keeps the IDs of the latest ones.
// The store decides whether they still count, because a job may since have been redelivered, moved or deleted.
package undelivered

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// A receiver has several entries, so that the redelivery of a few jobs does not hide its others.
	maxEntries, maxPerReceiver = 1000, 20
	// maxListed caps the result of Latest, and so the jobs that it reads again at each call.
	maxListed = 10

	storeKey     = "undelivered webhooks"
	saveInterval = 5 * time.Second
)

// Entry is a webhook that the node has given up.
type Entry struct {
	Receiver string           `cbor:"1,keyasint"`
	State    job.WebhookState `cbor:"2,keyasint"`
	ID       job.ID           `cbor:"3,keyasint"`
	At       int64            `cbor:"4,keyasint"` // Unix ms
}

func (e Entry) sameGroup(other Entry) bool {
	return e.Receiver == other.Receiver && e.State == other.State
}

// Log holds the latest entries. The zero value is ready, and safe for concurrent use.
type Log struct {
	unsaved atomic.Bool

	mu      sync.Mutex
	entries []Entry // newest first
}

// Settled implements webhook.Observer.
func (l *Log) Settled(j *job.Job, w job.Webhook) {
	if dropped := w.LastError == job.Cancelled; dropped || !w.State.Owable() {
		return
	}
	added, inGroup := Entry{j.WebhookLane().Host(), w.State, j.ID, time.Now().UnixMilli()}, 0
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = slices.DeleteFunc(slices.Insert(l.entries, 0, added), func(e Entry) bool {
		if !e.sameGroup(added) {
			return false
		}
		inGroup++
		return inGroup > maxPerReceiver
	})
	l.entries = l.entries[:min(len(l.entries), maxEntries)]
	l.unsaved.Store(true)
}

func (l *Log) all() []Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.entries)
}

// Latest returns, for each receiver and state, the latest entry whose job still has that state. It drops the outdated ones.
func (l *Log) Latest(ctx context.Context, get func(context.Context, job.ID) (job.Snapshot, error)) (latest []Entry) {
	for _, e := range l.all() {
		if len(latest) == maxListed || slices.ContainsFunc(latest, e.sameGroup) {
			continue
		}
		switch s, err := get(ctx, e.ID); {
		case err == nil && s.Webhook.State == e.State:
			latest = append(latest, e)
		case err == nil || errors.Is(err, store.ErrNotFound):
			l.mu.Lock()
			l.entries = slices.DeleteFunc(l.entries, func(other Entry) bool { return other == e })
			l.mu.Unlock()
		}
	}
	return latest
}

// Load reads the entries of an earlier process. It must be called before Settled.
func (l *Log) Load(ctx context.Context, records store.KeyValues) error {
	pairs, err := records.ReadPairs(ctx, []byte(storeKey), []byte(storeKey+"\x00"), 1)
	for _, pair := range pairs {
		_ = cbor.Unmarshal(pair.Value, &l.entries) // an unreadable value costs only a notice
	}
	return err
}

// KeepSaved stores the entries until ctx ends, and once more then.
func (l *Log) KeepSaved(ctx context.Context, records store.KeyValues) {
	for running := true; running; {
		if running = ctxtime.Sleep(ctx, saveInterval); !l.unsaved.Swap(false) {
			continue
		}
		value, _ := cbor.Marshal(l.all()) // strings and numbers can be encoded
		if records.WritePairs(context.WithoutCancel(ctx), []store.Pair{{Key: []byte(storeKey), Value: value}}) != nil {
			l.unsaved.Store(true)
		}
	}
}
