package promptcache

import (
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// shortPrompt is the size in tokens up to which a prompt evicts little and is cheap to compute again. It is never held.
const shortPrompt = 2048

// Call is a call to a model.
type Call struct {
	Prompt   llm.Prompt
	Model    string
	User     string
	Priority job.Priority
	API      API
	// ClientWaits is not set for an asynchronous call or a line of a batch.
	ClientWaits bool
	Arrived     time.Time
	// MaySpill is set if other backends take the call once it has waited for a slot. A longer hold would leave them unused.
	MaySpill bool

	// AllowHolds sets these.
	holdLimit       time.Duration // of all holds but the wait for room; 0 if the call is never held
	bound, maxBound time.Duration // of the wait for room, which grows from holdLimit
	holdUntil       time.Time

	// The latest Choose has found these.
	common    common
	continues bool          // at any backend
	pause     time.Duration // since the previous turn, if the call continues one

	rejectedFor time.Duration // the waits that WorthWaiting has allowed
	firstHeld   time.Time
	heldSince   time.Time // zero unless the call is held now
	heldFor     time.Duration
	countedAt   int64 // the latest second in which waitForRoom has counted the call
}

// Isolate makes the prompt match only those of its user, so that neither a backend's name nor a hold reveals another user's prompt.
func (c *Call) Isolate() { c.Prompt.Salt(xxhash.Sum64String(c.User)) }

// API identifies an endpoint of a server. vLLM states cached tokens at some of them only.
type API uint8

// APIOf returns the endpoint of a URL. All but the common ones count as one.
func APIOf(url string) API {
	path, _, _ := strings.Cut(url, "?")
	endsPath := func(suffix string) bool { return strings.HasSuffix(path, suffix) }
	return API(1 + slices.IndexFunc(commonAPIs[:], endsPath))
}

var commonAPIs = [...]string{"/chat/completions", "/completions", "/responses", "/messages"}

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

// follow records an earlier turn of the call's conversation. A conversation that has moved has one at several backends.
func (c *Call) follow(turn *entry) {
	var pause time.Duration
	if !turn.running() {
		pause = max(c.Arrived.Sub(turn.endedAt), 0)
	}
	if !c.continues || pause < c.pause {
		c.continues, c.pause = true, pause
	}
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
