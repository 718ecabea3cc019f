// Package replication keeps a second copy of each job in a [Place], so that the job outlives its node's disk. A [Group]
// reads and takes over the copies of other nodes. [Valkey] implements both (valkey_*.go), and so does package holder.
// The local store remains the only source from which a node runs jobs.
//
// [Store] wraps the local store. It copies a new job before Insert returns (insert.go). Any later transition marks the job as
// changed, and the updater then sends the job's current state (update.go).
//
// Each copy belongs to one node, and is in one of its two sets: held, if the node's store has the job, or the inbox, if it
// may not. A node adopts whatever is in its inbox (adopt.go). A new process moves its held set there, which is how it
// refills an empty disk. A takeover moves the copies of a node whose lease has lapsed to the inboxes of other nodes,
// and lists them as taken for the old node, which drops them if it returns (drop.go).
//
// job.Job.Moves is the version of a copy. A handoff adds one and a takeover adds two, so a takeover wins over a concurrent handoff.
// A node can replace another node's copy only with a higher version, and drops its own job only for a higher version or
// a copy that has ended. The exception is a finished job, which wins over one that has not ended in any version. A node also asks its
// peers for such a job before it adopts a copy (finished_elsewhere.go).
//
// Each write raises a counter in the node's lease. A counter that has gone back shows that the place has lost data, and the node then
// copies everything again (resync.go). Checkpoints do the same across restarts (checkpoint.go), and the fleet's table of nodes for
// a node that is gone (cleared.go).
//
// A node is not taken over while it responds to a peer (members.go), and yields its lease to a new process with its ID
// (succession.go). Another region can take over copies in Valkey too (export.go). See docs/operate/replication.md.
//
// After an outage of Valkey, the wait before a takeover starts again. A job that is taken over joins the end of its
// tenant's queue.
//
// A transition is copied within milliseconds, and the job does not wait for that. A job whose body exceeds 32 MB is not copied, and
// does not count in jobs_without_copy. Besides jobs, Valkey gets a node's usage figures, its stored operations and the owners of
// objects. No place gets its pins of redirected requests, or the jobs that it has yet to report in drain mode.
package replication
