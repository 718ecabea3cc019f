// Package batches runs files of requests as ordinary jobs.
//
// # Records
//
// The package has no storage of its own. Files and batches are records: jobs that are never sent (record.go). The store's crash
// safety, expiry and backup therefore apply to them, and so do handoff and replication.
//
//   - A header describes a file or a batch (header.go). That of a running batch is a delayed job that never becomes due, so exactly
//     one node holds it. Every other record is a finished job, which never changes and may have copies on several nodes.
//   - A blob is a sequence of parts that holds an uploaded file, or the rest of a large response (blob.go).
//   - A tombstone is a header that marks an object as deleted. Each node deletes its share of the data when it sees one (cleanup.go).
//
// # Running a batch
//
// The node that holds a batch runs a driver for it (driver.go). The driver submits the lines in order, as low-priority jobs of the
// batch's route, and keeps at most maxOpen of them unfinished. It counts each line that finishes, and saves its progress in the header.
//
// The driver saves that a line is open before it submits the line, under an idempotency key made of the batch's ID and the line's
// number. A driver that starts from any saved progress, on any node, therefore only has to look for the jobs of the open lines. It
// submits those that no node has, unless a node that has stopped may still have them (handoff.go).
//
// The driver follows changes of the batch's route (destination.go), and cancels the batch of a revoked user (credentials.go).
//
// Removing a user's last user token cancels that user's batches, and removing an API token cancels those that were
// created with it as their API key. A batch that was created with the client's own API key stores it until the batch
// ends, and only a client with the same one sees the batch. After a change of the route's URL, the remaining lines go
// to the new one. A line that exceeds the route's max_body or an eighth of the memory limit fails its batch at once.
//
// A result stays in its line's job. The output files are not stored, but are written from the jobs when they are read (results.go).
//
// # Clusters
//
// Handoffs and takeovers leave a batch's jobs on several nodes. A node reads what it lacks from its peers (lookup.go), so any node
// serves any call.
//
// A batch waits up to 10 minutes for a stopped node that has some of its lines, so that none is paid for twice.
package batches
