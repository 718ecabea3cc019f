package promptcache

import (
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// shortPrompt is the size in tokens up to which a prompt evicts little and is cheap to compute again. It is never held.
	shortPrompt = 2048
	maxHold     = time.Minute
)

// HoldLimit returns how long a call may be held. timeout is that of its client, or 0.
func HoldLimit(maxWait, timeout time.Duration) time.Duration {
	limit := min(maxHold, maxWait/5)
	if timeout > 0 {
		limit = min(limit, timeout/2)
	}
	return limit
}

// Call is a call to a model.
type Call struct {
	Prompt   llm.Prompt
	Model    string
	User     string
	Priority job.Priority
	// ClientWaits is not set for an asynchronous call or a line of a batch.
	ClientWaits bool
	Arrived     time.Time
	// HoldLimit is how long the call may be held, or 0. StartBy is when its client gives up, and must be set with HoldLimit.
	HoldLimit time.Duration
	StartBy   time.Time

	// The latest Choose has found these.
	common    common
	continues bool // at any backend

	rejectedFor time.Duration // the waits that WorthWaiting has allowed
	firstHeld   time.Time
	heldSince   time.Time // zero unless the call is held now
	heldFor     time.Duration
}

// Isolate makes the prompt match only those of its user, so that neither a backend's name nor a hold reveals another user's prompt.
func (c *Call) Isolate() {
	p, salt := &c.Prompt, xxhash.Sum64String(c.User)
	p.Whole ^= salt
	for _, hashes := range [][]uint64{p.Blocks, p.Earlier[:]} {
		for i, hash := range hashes {
			if hash != 0 {
				hashes[i] ^= salt
			}
		}
	}
}

// Long reports whether the prompt is long enough for the call to be held.
func (c *Call) Long() bool { return c.Prompt.Tokens > shortPrompt }

// Held reports whether the latest Choose has held the call, and Release has not followed. It returns false if c is nil.
func (c *Call) Held() bool { return c != nil && !c.heldSince.IsZero() }

// Release ends a hold. The caller then asks Choose again.
func (c *Call) Release(now time.Time) {
	c.heldFor, c.heldSince = c.HeldFor(now), time.Time{}
}

// HeldFor returns the time that the call has spent in holds. It returns 0 if c is nil.
func (c *Call) HeldFor(now time.Time) time.Duration {
	switch {
	case c == nil:
		return 0
	case c.Held():
		return c.heldFor + now.Sub(c.heldSince)
	}
	return c.heldFor
}

func (c *Call) hold(now time.Time) {
	c.Release(now)
	c.heldSince = now
	c.passOver(now)
}

// passOver starts the time that limits the call's holds, unless it has started.
func (c *Call) passOver(now time.Time) {
	if c.firstHeld.IsZero() {
		c.firstHeld = now
	}
}

// holdLeft returns what is left of a hold of the given length, within the call's limits. A hold counts from the first time that the
// call was passed over. If it counted from the arrival, a long queue would end all holds, and the misses would keep that queue long.
func (c *Call) holdLeft(length time.Duration, now time.Time) time.Duration {
	if c.HoldLimit == 0 || !c.Long() {
		return 0
	}
	left := min(length, c.HoldLimit)
	if !c.firstHeld.IsZero() {
		left -= now.Sub(c.firstHeld)
	}
	patience := c.StartBy.Sub(c.Arrived)
	return max(min(left, c.Arrived.Add(patience*3/4).Sub(now)), 0) // the call may still have to wait for a slot
}

// rank orders calls for the protection of their prompts. No call waits for the prompts of a lower rank.
type rank int8

// background is the rank of a call for which no client waits.
const background = rank(job.PriorityLow) - 1

func (c *Call) rank() rank {
	if !c.ClientWaits {
		return background
	}
	return rank(c.Priority)
}
