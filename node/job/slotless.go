package job

import "github.com/aquifer-fleet/aquifer/internal/wire/callclass"

// SlotlessClass is the Call.Class of a message that starts no work, and so does not count against a concurrency limit.
const SlotlessClass = callclass.Slotless

// Slotless reports whether the queue is one of those for SlotlessClass.
func (n QueueName) Slotless() bool { return callclass.OfBranch(n.Branch) == callclass.Slotless }
