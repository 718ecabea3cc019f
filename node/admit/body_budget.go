package admit

// BodyCopies is how often a body is in memory while its job is stored.
const BodyCopies = 4

// Available returns how many bytes of the budget for request bodies are not reserved. It is negative while Charge has exceeded
// the budget, and has no meaning without a memory limit.
func (g *Gate) Available() int64 { return g.config.Limits.Memory/bodyMemoryDivisor - g.reserved.Load() }

// Charge adds bytes to the reserved memory, or returns them if negative, whether or not they fit. It is for a caller that waits
// for memory by its own rule.
func (g *Gate) Charge(bytes int64) { g.reserved.Add(bytes) }
