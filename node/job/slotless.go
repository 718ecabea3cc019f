package job

// SlotlessClass is the Call.Class of a message that starts no work, and so does not count against a concurrency limit.
const SlotlessClass = 6

// Slotless reports whether the queue is one of those for SlotlessClass.
func (n QueueName) Slotless() bool { return n.Branch>>16&batchClass == SlotlessClass }
