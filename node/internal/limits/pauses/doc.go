// Package pauses holds the backends, routes and hosts that an operator has paused, and the limits of hosts, for a whole cluster.
//
// Each command is a record in the replicated table (records.go), which stores it and takes it to the other nodes. A
// node applies the records of backends to its pools at once, and those of hosts to their overrides (follow.go). While
// something is paused, it asks its members and the other regions each second what they still send to it.
//
// # Nodes that do not confirm
//
// A stopped node that cannot reach any peer when it starts runs its jobs without the change. A node whose port refuses
// connections therefore makes a command fail, except in these cases:
//
//   - It has shut down with no jobs, has left the member list, and has been gone for 30 s or was replaced, by a member
//     that started up to a minute earlier or since. If it returns while all that have the change are down, its new jobs
//     run without it.
//   - An operator has taken it over or forgotten it, or its peers have taken it over.
//   - It has crashed while it was idle, and was replaced: it has left the member list, and another member has started
//     since. A job that it accepted in the second after its last report goes unnoticed.
//
// # Waiting for a pause
//
// A pause counts the answers that were running on recorded WebSockets as requests in flight. An answer is what a
// backend sends within two minutes of a client's message, and ends after 10 s of silence. A feed that sends unasked is
// no answer. The wait for answers ends after five minutes, or after AQUIFER_SHUTDOWN_TIMEOUT_SECONDS if that is set.
// AQUIFER_WS_DRAIN_ANSWER_SECONDS can shorten it.
package pauses
