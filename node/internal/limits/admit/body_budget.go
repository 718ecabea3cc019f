package admit

// BodyCopies is the peak memory of a store write in multiples of the job's body, the body itself included. It is the largest rise
// of the resident set that one Insert of 16 MiB of random bytes caused, with garbage collection off:
//
//	        alone  with replication
//	Pebble   7.7   10.8    (alone, 3 to 4 until Insert returns, and the rest while Pebble flushes)
//	SQLite   6.0    9.0
const BodyCopies = 11

// Available returns how many bytes of the budget for request bodies are not reserved. It is negative while Charge has exceeded
// the budget, and has no meaning without a memory limit.
func (g *Gate) Available() int64 { return g.config.Limits.Memory/bodyMemoryDivisor - g.reserved.Load() }

// Charge adds bytes to the reserved memory, or returns them if negative, whether or not they fit. It is for WebSockets, which wait
// for memory by their own rule.
func (g *Gate) Charge(bytes int64) {
	g.reserved.Add(bytes)
	g.charged.Add(bytes)
}
