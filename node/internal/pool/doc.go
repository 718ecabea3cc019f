// Package pool distributes jobs over backends that register themselves. See docs/guides/pools.md.
//
// A pool is one target of the job queue. The queue issues permits at the sum of the members' weights, and the worker then asks
// the Registry for a member. Members are picked in proportion to their weights, so each member gets requests at the rate of its
// own weight. Retries and changes of weight disturb those proportions, so each member also has a rate limiter that keeps it
// within its capacity.
//
// In a cluster, each node has a copy of the membership and uses an equal share of each member's capacity. Reputations are not
// shared, because a member that one node cannot reach may be healthy for the others.
//
// The types reputation, member and pool are pure: they have no clock, lock or goroutine. Registry adds those.
package pool
