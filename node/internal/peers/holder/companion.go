package holder

import (
	"context"

	"github.com/aquifer-fleet/aquifer/cluster"
)

// Choice is the member that holds a node's copies. A later choice has a higher epoch, and its holder starts with nothing.
type Choice struct {
	Member cluster.Member
	Epoch  int64
}

// Roster says who holds whose copies.
type Roster interface {
	// Mine returns this node's holder, or false while it has none. On an empty disk that is the former holder, with the former epoch.
	Mine() (Choice, bool)
	// HolderOf returns the holder of another node, which may be this one. It returns false if no member has that node's copies.
	HolderOf(node string) (Choice, bool)
	// Surveyed returns a fault until the node has learnt who holds whose copies.
	Surveyed() error
	// Fenced reports whether the other members may have taken this node over.
	Fenced() bool
	// Attach adds a companion. Call it before the node runs.
	Attach(c Companion)
}

// Companion keeps other data than jobs at the same holder, and follows the same takeover.
type Companion interface {
	// TakeOver adopts all copies of a dead ward. It is called again after an error.
	TakeOver(ctx context.Context, ward string) error
	// Drop deletes the copies of a ward that has a complete later holder, or that runs without copies.
	Drop(ctx context.Context, ward string) error
	// Complete reports whether this node's holder of an epoch has everything, and nothing is left to restore from it.
	Complete(epoch int64) bool
	// Held returns the number of a ward's copies.
	Held(ward string) int
}
