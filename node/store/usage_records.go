package store

import "context"

// UsageRecords is an optional interface of a Store that keeps the records behind GET /usage. Their keys and values are opaque to the
// store. Without it, a node keeps usage only in memory and at its peers.
type UsageRecords interface {
	// WriteUsage sets records atomically, and deletes those whose value is nil. The write survives a process crash.
	WriteUsage(ctx context.Context, records map[string][]byte) error
	// ReadUsage returns a consistent view of the records whose keys start with prefix. Keys are printable ASCII.
	ReadUsage(ctx context.Context, prefix string) (map[string][]byte, error)
}
