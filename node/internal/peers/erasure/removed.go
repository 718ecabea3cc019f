package erasure

import (
	"hash/crc32"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// Removed counts what nodes have removed.
type Removed struct {
	// Cancelled is a part of Jobs. Each node counts its own copy of a job or of a row of usage.
	Jobs, Cancelled, Webhooks, Keys, UsageRows int
	Batches, Files, Sessions                   names
}

// names is a set of hashes. It counts a thing once, although several nodes have a copy of it or share its store.
type names []uint32

func (n *names) add(name string) { *n = append(*n, crc32.ChecksumIEEE([]byte(name))) }

func (n *names) addAll(more names) {
	*n = slices.Compact(slices.Sorted(slices.Values(append(*n, more...))))
}

func (r *Removed) add(more Removed) {
	r.Jobs += more.Jobs
	r.Cancelled += more.Cancelled
	r.Webhooks += more.Webhooks
	r.Keys += more.Keys
	r.UsageRows += more.UsageRows
	r.Batches.addAll(more.Batches)
	r.Files.addAll(more.Files)
	r.Sessions.addAll(more.Sessions)
}

func (r *Removed) counts() client.UserCounts {
	return client.UserCounts{
		Jobs: r.Jobs, CancelledJobs: r.Cancelled, Webhooks: r.Webhooks, IdempotencyKeys: r.Keys,
		Batches: len(r.Batches), Files: len(r.Files), Sessions: len(r.Sessions), UsageRows: r.UsageRows,
	}
}
