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
package holder
