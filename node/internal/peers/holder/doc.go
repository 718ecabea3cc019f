// Package holder keeps a node's second copies on another member of its cluster, its holder. The node is that member's
// ward. A [Service] is the replication.Place of its own node, the replication.Group of the others, and the store of
// its wards. Those are separate: in a cluster of two, the dead ward is also the holder.
//
// A ward stores its choice of a holder with an epoch, and keeps it until the holder has been silent for 10 s
// (choice.go). The members tell each other their choices and their wards in a survey (survey.go), so any of them can
// ask the holder of an absent node (lookups.go). A node on an empty disk restores from the holder with its highest
// epoch. A former holder drops its copies once the new one is complete, unless the ward's store has never had them.
//
// Only the holder takes a ward over (takeover.go). It lists the jobs as taken on its disk before it adopts them, and a
// ward that returns drops those. There is no consensus. Two rules keep a job from running at both:
//
//   - The holder acts only if no member has seen the ward lately, and if either a majority responds, or the ward's
//     address has refused every connection since its lease lapsed (judge.go).
//   - A ward for which a majority is silent suspends its copied jobs as soon as a survey shows that, and
//     at the latest after a third of the takeover time (fence.go).
//
// Any majority that responds to the holder is silent for the ward, because a member that the ward reaches has seen it.
//
// Having no holder is an ordinary state. The node then goes on as it does without replication.
//
// # Copies
//
// The copies are in a Pebble database of their own, in the folder copies of the store, also beside a SQLite file (database.go).
// Backups leave it out. A commit waits for the operating system. The disk is synced every second, and before a takeover adopts a
// job. A copy lasts as long as its job, and a deletion or the removal of credentials reaches it.
//
// The copies of jobs take at most a third of the space that nothing else uses, and at most AQUIFER_DB_MAX_BYTES. Those of finished
// jobs give way first. If the unfinished ones do not fit either, the ward chooses a member with twice the room, or else they lack a
// copy. A ward on an empty disk fails /ready while it restores, for up to five minutes. The holder has no copy of its usage
// figures.
//
// A ward suspends its copied jobs after about 4 s. Members that have stopped cleanly or refuse connections do not count as silent,
// and a suspended job without a deadline of its own does not expire. The list of taken jobs lasts seven days. A redrive asks the
// holder of an absent node whether that node has already run the job again, and gets 409 if the holder cannot tell.
package holder
