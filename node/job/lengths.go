package job

import "github.com/aquifer-fleet/aquifer/node/fault"

// The limits of a new job's fields, in bytes. A stored job may exceed them.
const (
	maxUserIDBytes = 4 << 10
	maxKeyBytes    = 8 << 10
	// maxURLBytes allows for signed URLs, which carry session tokens and policies of several KB.
	maxURLBytes = 64 << 10
)

// checkLengths returns a fault of kind Invalid if a new request's user ID, idempotency key or a URL is too long.
func (r *Request) checkLengths() error {
	for _, f := range [...]struct {
		name, value string
		limit       int
	}{
		{"user_id", r.UserID, maxUserIDBytes},
		{"idempotent_key", r.KeyName, maxKeyBytes},
		{"url", r.URL, maxURLBytes},
		{"webhook_url", r.WebhookURL, maxURLBytes},
	} {
		if len(f.value) > f.limit {
			return fault.New(fault.Invalid, "%s must have at most %d bytes, got %d", f.name, f.limit, len(f.value))
		}
	}
	return nil
}
