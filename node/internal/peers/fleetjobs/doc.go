// Package fleetjobs finds, lists, awaits, cancels, redrives and deletes jobs, whichever node has them.
//
// # Invariants
//
//   - An absent node is never an empty one. A page names each node and region that it lacks. A request about one job
//     fails with NotFound only if every node that may have the job has denied it. No other package decides that.
//   - A cancellation or a deletion that misses a node is stored for it (stored.go, and package operations).
//   - A job reaches its new node before it leaves the old one. One search can therefore miss a job that moves, but two
//     in a row cannot.
//   - A peer's request does not spread further than its sender expects: a member serves it from its own store, and a
//     region from its own members.
//   - A finished job may have copies on several nodes. A list shows it once, a deletion goes to all of them, and a
//     redrive asks all of them whether it has a rerun.
//
// A job of this node is reached by a call, and a job of another node by a request to that node's API. The paths and
// bodies of those requests are a protocol between neighbouring releases.
//
// apiwire.AsFault converts any error of a Service to the fault that a client sees.
package fleetjobs
