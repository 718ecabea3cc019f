// Package callclass lists the values of job.Call.Class. Each class has its own tenant queues, so that a call that fits its limits does
// not wait behind a larger one that does not, nor behind jobs for which no client waits.
package callclass

// The classes. Their numbers are stored.
const (
	Tenant = iota // for a target that addresses hints to tenants, because a hint paces one queue
	Async
	Small
	Medium
	Large
	Spilled   // job.Call.Spilled
	Slotless  // a message that starts no work
	BatchLine // only in the name of a queue
)

// OfBranch returns the class in a job.QueueName.Branch.
func OfBranch(branch uint32) uint32 {
	const shift, mask = 16, 0b111
	return branch >> shift & mask
}

// ClientWaits reports whether a client waits for every call of a class.
func ClientWaits(class uint32) bool { return class >= Small && class <= Spilled }
