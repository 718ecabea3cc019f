package replication

import (
	"context"
	"iter"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/digests"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/valkeylog"
)

// Valkey's room is memory, so it keeps only two things beyond a job's minimum retention:
//
//   - The copy of a failed job, or of one whose webhook has failed, lasts as long as the job. It is an ordinary copy,
//     but its idempotency key expires with the minimum.
//   - A job that holds its idempotency key for repeats leaves a record, which is a store.KeptKey. The record names its
//     keeper, the node that has the job. Once the keeper is gone, a claim finds the record, until another node has
//     imported it. v0.13.0 would report a copy without a job as unreadable, so records have Valkey keys of their own.
//
// This history gives way before transcripts do, the oldest first.

// history is the part of a Write that only Valkey gets.
type history struct {
	// lasts is the time until a copy expires, in ms, if that is longer than Write.Keep.
	lasts int64
	// record is KeyName of the idempotency key and then the sealed record, which expires after recordKeep ms.
	record     []byte
	recordKeep int64
}

// historyOf returns what Valkey keeps of a finished job beyond its minimum retention.
func (c codec) historyOf(h store.Handed, now int64) (kept history, err error) {
	if h.Job.HasKey() && h.State.RedrivenAs.IsZero() && h.State.KeyUntil > h.State.MinExpiry() {
		if k := store.NewKeptKey(h.Job, h.State.Status, h.State.KeyUntil); k != nil {
			kept, err = c.recordOf(k, now)
		}
	}
	failed := h.State.Status == job.Failed || h.Webhook.State.Owable()
	if failed && h.State.ExpiresAt > max(h.State.MinExpiry(), now) {
		kept.lasts = h.State.ExpiresAt - now
	}
	return kept, err
}

func (c codec) recordOf(k *store.KeptKey, now int64) (history, error) {
	sealed, err := c.marshal(k.ID, keptKeyField, k)
	return history{record: append([]byte(KeyName(k.Key)), sealed...), recordKeep: max(1, k.Until-now)}, err
}

// historyJobs iterates over the jobs beyond their minimum retention of which Valkey keeps something. It ends with an
// error once another pass is due, because that begins with the jobs that have work left.
func (r *Replicator) historyJobs(ctx context.Context) iter.Seq2[job.ID, error] {
	return func(yield func(job.ID, error) bool) {
		next := func(id job.ID, err error) bool {
			if r.resync.due.Load() {
				err = errUnavailable
			}
			return yield(id, err)
		}
		now := time.Now().UnixMilli()
		for d, err := range digests.All(ctx, r.cfg.Local) {
			isOld := d.MinExpiry <= now && d.Webhook != job.WebhookPending
			wanted := isOld && (d.KeptAsFailed() || d.KeyUntil > now)
			if (wanted || err != nil) && !next(d.ID, err) {
				return
			}
		}
		digests.KeptKeys(ctx, r.cfg.Local)(func(k store.KeptKey, err error) bool { return next(k.ID, err) })
	}
}

// copyValkeyHistory updates what Valkey has of the jobs without work left.
func (r *Replicator) copyValkeyHistory(ctx context.Context) error {
	if err := r.updateAll(ctx, digests.Recent(ctx, r.cfg.Local), new(atomic.Int64)); err != nil {
		return err
	}
	return r.updateAll(ctx, paced(ctx, r.historyJobs(ctx)), new(atomic.Int64))
}

// isShort reports whether the history must give way. It does so below the use of memory at which transcripts are
// trimmed, and always on a server that does not show its memory.
func (m *serverMemory) isShort() bool {
	return m.used == 0 || m.used > valkeylog.MemoryLimit(m.maxMemory)/10*8
}

// tendHistory imports the records that no store has, and trims the history, until ctx ends.
func (r *Valkey) tendHistory(ctx context.Context) {
	for range ctxtime.Rounds(ctx, r.interval()/2) {
		if r.node.Draining() || !r.state().reachable() {
			continue
		}
		r.logFailure(ctx, r.trimHistory(ctx))
		own := r.Region(r.settings.Region)
		if r.lacksRecords.Load() {
			err := own.importRecords(ctx, r.cfg.NodeID)
			r.lacksRecords.Store(err != nil)
			r.logFailure(ctx, err)
		}
		for _, keeper := range r.lease.view.Load().goneKeepers {
			r.logFailure(ctx, own.importRecords(ctx, keeper))
		}
	}
}

func (r *Valkey) trimHistory(ctx context.Context) error {
	for began := time.Now(); r.memory.last.Load().isShort() && time.Since(began) < r.interval(); r.readMemory(ctx) {
		dropped, err := r.count(ctx, r.scripts.trim)
		if r.trimmed.Add(float64(dropped)); dropped == 0 {
			return err
		}
	}
	return nil
}

// importRecords stores a keeper's records as kept keys, unless another node is doing so. It writes them again in this
// node's name.
func (g Region) importRecords(ctx context.Context, keeper string) error {
	r := g.r
	for after := "-"; after != ""; {
		reply, err := r.texts(ctx, g.in(r.scripts.records), keeper, after, strconv.Itoa(batchJobs))
		if err != nil {
			return err
		}
		var keys []store.KeptKey
		for fields := range slices.Chunk(reply[1:], 2) {
			if k, err := r.decodeRecord(fields[0], fields[1]); err == nil { // another encryption key makes it useless
				keys = append(keys, k)
			}
		}
		if err := r.adoptKeys(ctx, keys); err != nil {
			return err
		}
		after = reply[0]
	}
	return nil
}

func (r *Valkey) adoptKeys(ctx context.Context, keys []store.KeptKey) error {
	const keyBytes = 200
	if len(keys) == 0 {
		return nil
	}
	if err := r.node.Room(int64(len(keys)) * keyBytes); err != nil {
		return err
	}
	if err := (&adoption{Replicator: r.Replicator}).importKeys(ctx, keys); err != nil {
		return err
	}
	ids := make([]job.ID, len(keys))
	for i, k := range keys {
		ids[i] = k.ID
	}
	return r.update(ctx, ids)
}

func (r *Valkey) decodeRecord(id, sealed string) (k store.KeptKey, err error) {
	if k.ID, err = job.ParseID(id); err == nil {
		err = r.codec.unmarshal(k.ID, keptKeyField, []byte(sealed), &k)
	}
	return k, err
}

// readRecord describes a job by its record. Its errors are faults.
func (r *Valkey) readRecord(ctx context.Context, id job.ID) (store.Holder, error) {
	sealed, err := r.texts(ctx, r.scripts.record, id.String())
	if len(sealed) == 0 { // without an error, it has just expired or was withdrawn, so a retry gets the key
		return store.Holder{}, CopyUnreadable(err)
	}
	k, err := r.decodeRecord(id.String(), sealed[0])
	if err != nil {
		return store.Holder{}, CopyUnreadable(err)
	}
	return k.Holder(), nil
}
