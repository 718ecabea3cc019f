package resultroom

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// jobOverhead is about what a job takes besides its URL and its bodies.
	jobOverhead = 600
	// largeJob is the size above which a count reads a finished job. Its digest does not say which part is the result,
	// nor who has submitted it under a shared idempotency key.
	largeJob = 16 << 10
)

// HoldingsStore is the part of the job store that Shares reads.
type HoldingsStore interface {
	store.Getter
	store.Indexer
	store.Lanes
}

// userHash is the store.Digest.Tenant of a user's jobs.
type userHash uint64

func hashUser(id string) userHash {
	return userHash(job.Key{Scope: job.ScopeUser, UserID: id}.Tenant())
}

// holding is what one user has in the store, before compression. It omits what the node can delete for room.
type holding struct {
	bytes   int64
	results int64 // a part of bytes
}

// holdings is the result of a count.
type holdings struct {
	users   map[userHash]holding
	largest int64
	small   int64 // the sum of the holdings of at most a tenth of the limit
}

func (h *holdings) add(user userHash, more holding) {
	sum := h.users[user]
	sum.bytes += more.bytes
	sum.results += more.results
	h.users[user] = sum
	h.largest = max(h.largest, sum.bytes)
}

// roomLeft returns the bytes that small holders can still take. The results of a large holder can grow the store past
// its limit before the node stops that user's jobs. They do not use up the tenth of the others.
func (h *holdings) roomLeft(l level) int64 {
	if h.largest > l.tenth() {
		return max(l.limit-l.used, l.tenth()-h.small)
	}
	return l.limit - l.used
}

// mustWait reports whether a user's results take the room. One who holds under 1 % of the limit never waits, even in a
// store that is full. h may be nil.
func (h *holdings) mustWait(user userHash, l level) bool {
	if h == nil || !l.isShort() {
		return false
	}
	own := h.users[user]
	return own.bytes > max(h.roomLeft(l), l.limit/100) && 2*own.results > own.bytes
}

// countHoldings reads what each user holds. A job that changes meanwhile may be missed or counted twice.
func countHoldings(ctx context.Context, s HoldingsStore, l level) (*holdings, error) {
	h := &holdings{users: make(map[userHash]holding)}
	if err := h.addUnfinished(ctx, s); err != nil {
		return nil, err
	}
	if err := h.addFinished(ctx, s); err != nil {
		return nil, err
	}
	h.sumSmall(l)
	return h, nil
}

func (h *holdings) sumSmall(l level) {
	for _, own := range h.users {
		if own.bytes <= l.tenth() {
			h.small += own.bytes
		}
	}
}

func (h *holdings) addUnfinished(ctx context.Context, s HoldingsStore) error {
	for e, err := range s.Waiting(ctx, job.Calls) {
		if err != nil {
			return err
		}
		h.addJob(ctx, s, e.ID)
	}
	for d, err := range s.Pending(ctx) {
		if err != nil {
			return err
		}
		if d.Kind == store.DueCall {
			h.addJob(ctx, s, d.ID)
		}
	}
	return nil
}

func (h *holdings) addFinished(ctx context.Context, s HoldingsStore) error {
	now := time.Now().UnixMilli()
	for d, err := range s.Digests(ctx) {
		switch {
		case err != nil:
			return err
		case d.MinExpiry <= now && d.Webhook != job.WebhookPending: // in the history
		case d.Bytes > largeJob:
			h.addJob(ctx, s, d.ID)
		default:
			h.add(userHash(d.Tenant), holding{bytes: d.Bytes})
		}
	}
	return nil
}

// addJob skips a job that has left the store or is unreadable.
func (h *holdings) addJob(ctx context.Context, s HoldingsStore, id job.ID) {
	found, err := s.Get(ctx, id)
	if err != nil {
		return
	}
	var own holding
	if result := found.State.Result; result != nil {
		own.results = int64(len(result.Body))
		hasPayload := result.KeptWhole() || found.Webhook.State == job.WebhookPending
		if hasPayload && found.Webhook.State != job.WebhookDelivered { // a Guard cuts delivered results
			own.results += result.Length
		}
	}
	r := &found.Job.Request
	own.bytes = own.results + int64(jobOverhead+len(r.URL)+len(r.Body))
	for _, header := range r.Headers {
		own.bytes += int64(len(header.Name) + len(header.Value))
	}
	h.add(hashUser(r.UserID), own)
}
