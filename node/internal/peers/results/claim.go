package results

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// claimTTL is how long an unconfirmed claim lives, in addition to the duration of the job's direct attempt. It is longer than
	// storing a job takes on an overloaded disk.
	claimTTL = 30 * time.Second
	// contentionWait is how long Claim waits for another node to store the job for a key. pollInterval is the time between checks.
	contentionWait = time.Second
	pollInterval   = 25 * time.Millisecond
)

// Holder is the job that owns an idempotency key, on any node that uses the shared store.
type Holder struct {
	ID     job.ID
	Status job.Status
	// ResultKey is the Valkey key of the job's result, or empty if no result is stored.
	ResultKey string

	payload, fingerprint string // see entry
}

// Inexact reports whether the job's payload hash is known and differs from that of r.
func (h *Holder) Inexact(r *job.Request) bool {
	payload := r.Payload()
	return h.payload != "" && h.payload != hex.EncodeToString(payload[:])
}

// Mismatch reports whether r is known to be another job.
func (h *Holder) Mismatch(r *job.Request) bool {
	if !h.Inexact(r) {
		return false
	}
	fingerprint := r.Fingerprint()
	return h.fingerprint != hex.EncodeToString(fingerprint[:])
}

// Claim reserves an idempotency key for a job that this node is about to store, and returns nil. If another job already owns the
// key, Claim returns that job instead. It returns a fault of kind Unavailable if another node has claimed the key and does not
// store its job within a second. If Valkey does not respond, the claim counts as successful.
//
// attempt is the longest time that a direct attempt may take before it is known whether the job keeps the key. It is 0 for a job
// that keeps the key once stored. The claim expires 30 seconds after that.
//
// After a successful claim the caller must call Stored or Abandon, or, after a direct attempt, Ended or Void. Concurrent claims by
// the same node all succeed, and that node's own store decides between them.
func (r *Region) Claim(ctx context.Context, key job.Key, id job.ID, attempt time.Duration) (*Holder, error) {
	holder, err := r.claim(ctx, key, id, attempt, false)
	if errors.Is(err, ErrUndecided) {
		return nil, nil // the node falls back to its own store
	}
	return holder, err
}

// ClaimOrFail is like Claim, but does not grant a key that another node may have while Valkey does not respond or has just lost
// its data. It waits up to half a second longer, and then returns ErrUndecided. The caller must call Stored or Abandon after that
// error too.
//
// Unless Config.Clustered is set, the claim still counts as successful if no other node uses the store, or once the outage has
// lasted 10 seconds. KeepConnected must be running to find the other nodes, and Lost must be called about once a second.
func (r *Region) ClaimOrFail(ctx context.Context, key job.Key, id job.ID, attempt time.Duration) (*Holder, error) {
	if r == nil {
		return nil, nil
	}
	careful := r.health.careful(time.Now())
	holder, err := r.claim(ctx, key, id, attempt, careful)
	if !errors.Is(err, ErrUndecided) || ctx.Err() != nil {
		return holder, err
	}
	r.health.claimFailed(time.Now())
	if careful || r.cfg.Clustered {
		return nil, err
	}
	return nil, nil
}

// ErrUndecided means that Valkey cannot determine whether a key is free.
var ErrUndecided = errors.New("valkey does not respond or has just lost its data")

func (r *Region) claim(ctx context.Context, key job.Key, id job.ID, attempt time.Duration, careful bool) (*Holder, error) {
	if r == nil || !r.cfg.Claims {
		return nil, nil
	}
	c := r.newClaim(key, id, attempt, careful)
	for limit := time.Now().Add(contentionWait); ; {
		text, err := r.sendClaim(ctx, c, careful)
		if err == nil && r.evictMirror(ctx, key, text) {
			text, err = r.sendClaim(ctx, c, careful)
		}
		holder, wait := r.holderOf(text, key)
		switch {
		case holder != nil:
			r.metrics.claims.WithLabelValues(duplicate).Inc()
			return holder, nil
		case err != nil:
			r.metrics.claims.WithLabelValues(failed).Inc()
			return nil, ErrUndecided
		case !wait:
			r.metrics.claims.WithLabelValues(claimed).Inc()
			return nil, nil
		case !pause(ctx, limit):
			r.metrics.claims.WithLabelValues(contended).Inc()
			return nil, &fault.Error{Kind: fault.Unavailable, Detail: "another node is accepting this key", RetryAfter: time.Second}
		}
	}
}

// Find returns the job that owns a key. It returns nil if there is none or Valkey does not respond.
func (r *Region) Find(ctx context.Context, key job.Key) *Holder {
	if r == nil || !r.cfg.Claims {
		return nil
	}
	text, err := r.get(ctx, r.key(key))
	if err != nil {
		return nil
	}
	holder, _ := r.holderOf(text, key)
	return holder
}

// holderOf decodes the value at a key. It returns the job that owns the key, or wait == true if another node has claimed the key.
func (r *Region) holderOf(text string, key job.Key) (h *Holder, wait bool) {
	e, ok := parseEntry(text, key)
	if !ok {
		return nil, false
	}
	if e.JobID == "" {
		claimer, err := job.ParseID(e.Claim)
		return nil, err == nil && (claimer.NodeTag() != r.cfg.Node || e.Instance != r.cfg.Instance)
	}
	id, err := job.ParseID(e.JobID)
	if err != nil {
		return nil, false
	}
	e.Status = cmp.Or(e.Status, job.Queued)
	return &Holder{ID: id, Status: e.Status, ResultKey: e.ResultKey, payload: e.Payload, fingerprint: e.Fingerprint}, false
}

// Abandon releases the claim of a job that was not stored or was discarded. It also deletes an entry that has been written for the
// job meanwhile, unless that entry says completed.
func (r *Region) Abandon(ctx context.Context, key job.Key, id job.ID) {
	if r == nil || !r.cfg.Claims {
		return
	}
	// Release the claim even if the client has disconnected.
	_, err := link.Do(context.WithoutCancel(ctx), r.foreground, func(ctx context.Context, c valkey.Client) (int64, error) {
		if mirror := mirrorOf(r.key(key), r.cfg.Prefix); mirror != "" {
			if err := r.abandon.Exec(ctx, c, []string{mirror}, []string{id.String()}).Error(); err != nil {
				return 0, err
			}
		}
		return r.abandon.Exec(ctx, c, []string{r.key(key)}, []string{id.String()}).AsInt64()
	})
	if err != nil {
		r.waiting.add(record{key: r.key(key), void: id}) // if the buffer is full, the claim expires
	}
}

// abandonScript deletes a job's claim, or its entry unless the job has completed. It ignores a value that is not a string, which
// belongs to another application. KEYS: entry. ARGV: job id.
const abandonScript = `
local text = redis.pcall('GET', KEYS[1])
if type(text) ~= 'string' then return 0 end
local ok, entry = pcall(cjson.decode, text)
if not ok or type(entry) ~= 'table' or entry.status == 'completed' then return 0 end
if (entry.job_id or entry.claim) == ARGV[1] then return redis.call('DEL', KEYS[1]) end
return 0
`

// confirmScript writes the entry of a stored job if the key is free or claimed by the same node: one with the same instance
// and the same tag, which is digits 13 to 18 of a job id. A rerun also replaces the entry of an earlier job.
// KEYS: entry. ARGV: job id, entry, TTL in ms, instance, whether the job is a rerun.
const confirmScript = `
local text = redis.pcall('GET', KEYS[1])
if text then
  if type(text) ~= 'string' then return 0 end
  local ok, entry = pcall(cjson.decode, text)
  if not ok or type(entry) ~= 'table' then return 0 end
  if entry.job_id then
    if ARGV[5] ~= 'true' or tostring(entry.job_id) >= ARGV[1] then return 0 end
  else
    if type(entry.claim) ~= 'string' then return 0 end
    if string.sub(entry.claim, 13, 18) ~= string.sub(ARGV[1], 13, 18) then return 0 end
    if (entry.instance or '') ~= ARGV[4] then return 0 end
  end
end
redis.call('SET', KEYS[1], ARGV[2], 'PX', ARGV[3])
return 1
`

func (r *Region) get(ctx context.Context, key string) (string, error) {
	return link.Do(ctx, r.foreground, func(ctx context.Context, c valkey.Client) (string, error) {
		return stringOrEmpty(c.Do(ctx, c.B().Get().Key(key).Build()))
	})
}

// stringOrEmpty returns the string in a Valkey reply, or "" for a nil reply.
func stringOrEmpty(answer valkey.ValkeyResult) (string, error) {
	text, err := answer.ToString()
	if errors.Is(err, valkey.Nil) {
		return "", nil
	}
	return text, err
}

// pause sleeps for pollInterval. It returns false if limit has already passed or ctx is done.
func pause(ctx context.Context, limit time.Time) bool {
	if !time.Now().Before(limit) {
		return false
	}
	ctxtime.Sleep(ctx, pollInterval)
	return ctx.Err() == nil
}
