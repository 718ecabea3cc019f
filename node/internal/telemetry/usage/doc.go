// Package usage counts the calls and tokens of named routes by day, user, route and model, for the whole fleet.
//
// The counts are a grow-only counter (a CRDT). Each process is a writer with a random ID, and changes only its own rows. Every node
// keeps a copy of the rows of all writers, and a report adds them up. Merging a row twice changes nothing, so a restart, a restored
// backup or a repeated message cannot count a call twice, and a node's usage outlasts its disk.
//
// A writer numbers its changes of a day, and a row carries the number of its last change. The highest number of each writer, the
// day's version vector, therefore says exactly which rows a peer lacks.
//
// A call changes only memory. The changed rows go to the store every two seconds (storage.go), and to the other members and regions
// every second (peers.go). With replication they also go to Valkey (copies.go).
//
// The rows of a deleted user stay, without the name (deleted_users.go).
package usage
