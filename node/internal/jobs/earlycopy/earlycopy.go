// Package earlycopy lets the intake send a new job's copy to Valkey before the insert. One script can then claim the idempotency key
// and write the copy. Two concurrent commands would not do, because a duplicate's copy would run after a crash.
package earlycopy

import "time"

// Claim is a write to a free key of the shared idempotency store. The zero value claims nothing.
type Claim struct {
	Key, Value string
	TTL        time.Duration
	// Marker is the name of a key that must exist, or empty.
	Marker string
	// Granted is called after the write.
	Granted func()
}

// Copy is a copy that was sent to Valkey.
type Copy struct {
	Claimed   bool // Valkey has granted the claim
	Duplicate bool // another copy has the idempotency key, as the insert will report
	Delete    func()
}

// Discard deletes the copy of a job that will not be inserted. c may be nil.
func (c *Copy) Discard() {
	if c != nil {
		c.Delete()
	}
}
