package pace

import "time"

// RetryAfter is the retry delay that a target asked for.
type RetryAfter struct {
	// Wait is the delay from the time of the response, in whole seconds and never negative. The value is untrusted and may be
	// extremely long; Or and UpTo cap it.
	Wait time.Duration
	// Raw is the value as the target sent it, even if it could not be parsed, or empty if there was none. It is valid UTF-8 and
	// at most 128 bytes long.
	Raw string
	// Header is the canonical name of the header that Wait was read from; empty if it was not read from a header.
	Header string
	// OK reports whether Wait is valid. If not, the caller's own back-off applies.
	OK bool
}

// Or returns the delay that the target asked for, capped at limit. It returns backoff if the target asked for none.
func (r RetryAfter) Or(backoff, limit time.Duration) time.Duration {
	if !r.OK {
		return backoff
	}
	return r.UpTo(limit).Wait
}

// UpTo returns r with Wait capped at limit.
func (r RetryAfter) UpTo(limit time.Duration) RetryAfter {
	r.Wait = min(r.Wait, limit)
	return r
}
