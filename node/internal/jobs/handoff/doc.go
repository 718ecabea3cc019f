// Package handoff transfers the jobs of a stopping node to the next owners of their tenants. A serving node uses it for the work
// that it cannot deliver or does not own; see Giver.Move.
//
// A Giver is the sending side. It reads the unfinished jobs from its store, groups them by owner and sends them in batches. It
// first marks a batch as offered, so that the node no longer runs those jobs, and then deletes the jobs that the peer confirms. A
// Taker is the receiving side. It stores and queues the jobs and returns a verdict for each.
//
// A crash of either node neither loses a job nor runs it twice. A batch that got no response is in doubt: its jobs stay reserved
// for that peer until the peer responds, even across a restart. The Giver reclaims them only after GiverConfig.Patience, and they
// may then run twice.
//
// A peer that rejects a batch or does not respond is skipped until all other peers have been skipped too. This does not affect
// where requests are forwarded. A slow peer delays the others by at most 250 ms. Work that is due goes first.
//
// After the unfinished jobs, the Giver copies the finished jobs that have not expired, so that their results and idempotency keys
// stay available. The originals stay on its disk.
//
// A batch is a POST to Path with a CBOR map: key 1 is the version, key 2 the jobs as store.Handed. The response is 200 with a map:
// key 1 is the version, key 2 one Verdict byte for each job. Finished jobs go to FinishedPath in the same format, and an empty 200
// confirms them all. A 4xx or 503 means that the peer stored nothing. After 400 or 413 the Giver splits the batch in halves. Both
// sides reject unknown fields, so an older node never silently drops what a newer one stored. Such a job stays whole on the
// sending node. TestLastReleaseDecodesEveryField checks what the last release accepts.
//
// The finished jobs that hold an idempotency key go first, then the other recent ones, and then the history, which gets half of the
// time that is left. Whole results are sent only during the first half of the time. The log line "work handed over" counts the keys
// that were not copied in keys_left. In the line "stopped", of_those_finished is the part of left_on_disk that has finished, and
// left_on_disk includes the copies that the node holds for a dead ward. A node that sees no ready peer counts only its unfinished
// work.
//
// job.Job.Moves counts a job's handoffs and is the version of each copy, so sending a job twice changes nothing. A job stays if the
// peer has another one under its idempotency key.
package handoff
