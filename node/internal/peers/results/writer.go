package results

import (
	"context"
	"iter"
	"strconv"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// maxClaims and maxResults are the buffer's byte budgets for key entries and for results.
	maxClaims  = 16 << 20
	maxResults = 16 << 20
	// batchBytes and batchSize limit one batch of writes.
	batchBytes = 1 << 20
	batchSize  = 256
	// overhead is the memory that a record uses in addition to its strings, in bytes.
	overhead = 200
	// retryMin and retryMax bound the backoff after a failed write.
	retryMin = 100 * time.Millisecond
	retryMax = 2 * time.Second
	// flushTimeout limits the final flush of the buffer at shutdown.
	flushTimeout = 2 * time.Second
	// maxTTL caps the TTL of a key whose job has a very distant deadline.
	maxTTL = 365 * 24 * time.Hour
)

// record is a pending write to Valkey. The result is written before the entry, which refers to it.
type record struct {
	key, entry        string // empty if the record has no key entry
	resultKey, result string // empty if the record has no result
	ttl               time.Duration
	// stored is the ID of an unfinished job. If it is set, the entry is written only over this node's claim or to a free key.
	// Otherwise the entry is written unconditionally.
	stored string
	// rerun lets the entry of stored also replace that of an earlier job.
	rerun bool
	// outdated is the name of a result that is deleted if it belongs to an earlier job than stored, or empty.
	outdated string
	// hashes are those in the entry of stored, for promotion.
	hashes string
	// promotion is the job's argument of promoteScript. It is set with stored if the key probably holds the job's claim.
	promotion string
	// resynced is the ID of a finished job that is being resynced. If it is set, the result does not replace an existing result of
	// that job, which may be more complete. Otherwise the result is written unconditionally.
	resynced job.ID
	// void is the ID of a discarded job. If it is set, the record only deletes that job's claim or entry.
	void job.ID
}

// weight returns the record's charge against the buffer's budgets.
func (r record) weight() weight {
	w := weight{claims: len(r.key) + len(r.entry) + len(r.promotion) + len(r.outdated), results: len(r.resultKey) + len(r.result)}
	w.claims += len(r.hashes)
	if r.key == "" {
		w.results += overhead
	} else {
		w.claims += overhead
	}
	return w
}

func (r record) size() int {
	w := r.weight()
	return w.claims + w.results
}

// Stored records that this node has stored the job for a claimed key. It does not block. If the buffer is full, the record is
// dropped, and Lost reports that later.
func (r *Region) Stored(j *job.Job) {
	rec, ok := r.storedRecord(j)
	if !ok {
		return
	}
	if !rec.rerun {
		rec.promotion = rec.stored + rec.hashes + strconv.FormatInt(rec.ttl.Milliseconds(), 10)
	}
	r.write(rec)
}

// Ended records a finished job. If the response body in s is truncated, the caller may pass the complete body as payload. Otherwise
// payload is nil. Ended does not block, and it ignores a rerun without a key. If the buffer is full, it drops the
// result first and then the key entry, and Lost reports either later.
func (r *Region) Ended(s job.Snapshot, payload []byte) {
	rec, ok := r.endedRecord(s, payload)
	if ok && !r.write(rec) && rec.key != "" && rec.result != "" {
		r.waiting.add(r.endedClaim(s))
	}
}

// Void frees the key of a discarded job. It does not block. If the buffer is full or Valkey stays unavailable, the job's claim
// expires on its own.
func (r *Region) Void(j *job.Job) {
	if rec, ok := r.voidRecord(j); ok {
		r.write(rec)
	}
}

// Remind resyncs jobs whose records Valkey may have lost or never received. Unlike Stored and Ended it writes synchronously, which
// leaves the buffer to current traffic. An error comes from the iterator or means that some jobs were not written.
func (r *Region) Remind(ctx context.Context, jobs iter.Seq2[job.Snapshot, error]) error {
	records := func(yield func(record, error) bool) {
		for s, err := range jobs {
			rec, ok := r.recordOf(s, err)
			if (ok || err != nil) && !yield(rec, err) {
				return
			}
		}
	}
	return inBatches(records, func(list []record) error { return r.record(ctx, list) })
}

// recordOf returns the record that resyncs a job. It returns false if the job needs no record or err is not nil.
func (r *Region) recordOf(s job.Snapshot, err error) (record, bool) {
	switch {
	case err != nil:
		return record{}, false
	case s.Job.Voided(s.State):
		return r.voidRecord(s.Job)
	case s.State.HistoryFrom != 0 && s.KeyHold(time.Now().UnixMilli()) != job.KeyHeld: // as after a late redelivery
		return record{}, false
	case !s.State.RedrivenAs.IsZero(): // the key has passed to that job
		return record{}, false
	case s.State.Phase().Ended():
		rec, ok := r.endedRecord(s, nil)
		rec.resynced = s.Job.ID
		return rec, ok
	case s.Job.Tentative(s.State): // the key stays merely claimed until it is known whether the job is discarded
		return record{}, false
	default:
		return r.storedRecord(s.Job)
	}
}

// hasEntry reports whether a job's idempotency key gets an entry. No request can repeat the random key of an attached job.
func (r *Region) hasEntry(j *job.Job) bool {
	return r != nil && r.cfg.Claims && j.HasKey() && !j.Request.Attached
}

// storedRecord returns the record for an unfinished job, or false if it needs none.
func (r *Region) storedRecord(j *job.Job) (record, bool) {
	key := j.Request.Key()
	rec := record{stored: j.ID.String(), rerun: j.InheritsKey()}
	if r.hasEntry(j) {
		left := min(time.Until(time.UnixMilli(j.Deadline)), maxTTL)
		e := r.entryOf(j, job.Queued)
		rec.key, rec.entry, rec.ttl = r.key(key), marshal(e), max(left, 0)+r.cfg.TTL
		rec.hashes = e.Payload + e.Fingerprint
	}
	if rec.rerun && r != nil && r.cfg.Results {
		rec.outdated = r.resultKey(key)
	}
	return rec, rec.key != "" || rec.outdated != ""
}

// voidRecord returns the record for a discarded job, or false if it needs none.
func (r *Region) voidRecord(j *job.Job) (record, bool) {
	if !r.hasEntry(j) {
		return record{}, false
	}
	return record{key: r.key(j.Request.Key()), void: j.ID}, true
}

// endedRecord returns the record for a finished job, or false if it needs none.
func (r *Region) endedRecord(s job.Snapshot, payload []byte) (record, bool) {
	if r == nil || !s.Job.HasKey() {
		return record{}, false
	}
	key := s.Job.Request.Key()
	rec := record{ttl: r.cfg.TTL}
	if r.hasEntry(s.Job) {
		rec.key, rec.entry = r.key(key), marshal(r.entryOf(s.Job, s.State.Phase()))
	}
	if r.cfg.Results {
		rec.resultKey, rec.result = r.resultKey(key), Snapshot(s, payload, r.cfg.MaxBytes)
	}
	return rec, rec.key != "" || rec.resultKey != ""
}

// endedClaim returns a record with only the key entry of a finished job. The entry refers to no result.
func (r *Region) endedClaim(s job.Snapshot) record {
	e := r.entryOf(s.Job, s.State.Phase())
	e.ResultKey = ""
	return record{key: r.key(s.Job.Request.Key()), entry: marshal(e), ttl: r.cfg.TTL}
}

// write buffers a record. It returns false and counts a drop if the buffer is full.
func (r *Region) write(rec record) bool {
	if r.waiting.add(rec) {
		return true
	}
	r.metrics.records.WithLabelValues(dropped).Inc()
	r.needsResync.Store(true)
	return false
}

// Run writes buffered records to Valkey until ctx ends. It then flushes the remaining records for up to 2 seconds.
func (r *Region) Run(ctx context.Context) error {
	if r == nil {
		<-ctx.Done()
		return nil
	}
	wait := retryMin
	for ctx.Err() == nil {
		list := r.waiting.first()
		if len(list) == 0 {
			chans.Await(ctx, r.waiting.more)
			continue
		}
		if err := r.record(ctx, list); err != nil {
			r.cfg.Logger.DebugContext(ctx, "results not written to valkey", "records", len(list), "error", err)
			ctxtime.Sleep(ctx, wait)
			wait = backoff.Next(wait, retryMin, retryMax)
			continue
		}
		wait = retryMin
		r.done(list)
	}
	r.finish(context.WithoutCancel(ctx))
	return nil
}

// finish flushes the buffer at shutdown. It drops the remaining records at the first error.
func (r *Region) finish(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	for list := r.waiting.first(); len(list) > 0; list = r.waiting.first() {
		if err := r.record(ctx, list); err != nil {
			r.metrics.records.WithLabelValues(dropped).Add(float64(r.waiting.clear()))
			r.cfg.Logger.WarnContext(ctx, "results not written to valkey before the stop", "error", err)
			return
		}
		r.done(list)
	}
}

func (r *Region) done(list []record) {
	r.waiting.drop(len(list))
	r.metrics.records.WithLabelValues(written).Add(float64(len(list)))
}

// record writes a batch. A failed batch may be partly written, but repeating it in the same order is idempotent.
func (r *Region) record(ctx context.Context, list []record) error {
	_, err := link.Do(ctx, r.background, func(ctx context.Context, c valkey.Client) (struct{}, error) {
		if err := firstError(c.DoMulti(ctx, resultsOf(c, list)...)); err != nil {
			return struct{}{}, err
		}
		if err := r.writeEntries(ctx, c, list); err != nil {
			return struct{}{}, err
		}
		return struct{}{}, firstError(c.DoMulti(ctx, r.mirrorsOf(c, list)...))
	})
	return err
}

// outdateScript deletes the result of an earlier job, so that no client gets it while the job's rerun is unfinished.
// KEYS: result. ARGV: the rerun's ID, and optionally the hash of the user whose result it must be.
const outdateScript = `
local ok, kept = pcall(cjson.decode, redis.pcall('GET', KEYS[1]))
if not ok or type(kept) ~= 'table' or type(kept.job_id) ~= 'string' or kept.job_id >= ARGV[1] then return 0 end
if ARGV[2] and kept.user ~= ARGV[2] then return 0 end
return redis.call('DEL', KEYS[1])
`

func resultsOf(c valkey.Client, list []record) []valkey.Completed {
	var commands []valkey.Completed
	for _, rec := range list {
		switch {
		case rec.outdated != "":
			commands = append(commands, c.B().Eval().Script(outdateScript).Numkeys(1).Key(rec.outdated).Arg(rec.stored).Build())
		case rec.resultKey == "":
		case rec.resynced.IsZero():
			commands = append(commands, c.B().Set().Key(rec.resultKey).Value(rec.result).Px(rec.ttl).Build())
		default:
			commands = append(commands, keyedResult{id: rec.resynced, key: rec.resultKey, text: rec.result}.keep(c, rec.ttl))
		}
	}
	return commands
}

func (r *Region) entriesOf(c valkey.Client, list []record) []valkey.Completed {
	var commands []valkey.Completed
	for _, rec := range list {
		switch {
		case rec.key == "":
		case !rec.void.IsZero():
			commands = append(commands, c.B().Eval().Script(abandonScript).Numkeys(1).Key(rec.key).Arg(rec.void.String()).Build())
		case rec.stored == "":
			commands = append(commands, c.B().Set().Key(rec.key).Value(rec.entry).Px(rec.ttl).Build())
		default:
			commands = append(commands, c.B().Eval().Script(confirmScript).Numkeys(1).Key(rec.key).
				Arg(rec.stored, rec.entry, strconv.FormatInt(rec.ttl.Milliseconds(), 10), r.cfg.Instance).
				Arg(strconv.FormatBool(rec.rerun)).Build())
		}
	}
	return commands
}

func firstError(answers []valkey.ValkeyResult) error {
	for _, a := range answers {
		if err := a.Error(); err != nil {
			return err
		}
	}
	return nil
}
