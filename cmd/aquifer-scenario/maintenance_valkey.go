package main

import (
	"context"
	"fmt"
	"time"
)

// sweepInterval is how often a node deletes expired jobs. Until then it only hides them.
const sweepInterval = 10 * time.Second

// staleSnapshot saves a snapshot of Valkey with unfinished jobs, and waits until the node has finished and deleted them. Valkey
// loads the snapshot at its next start.
func (w *testbed) staleSnapshot() step {
	m, jobs := w.members[0], w.newBatch("expired", 40)
	w.set("AQUIFER_COMPLETED_TTL_SECONDS", "1")
	return inOrder(
		w.launch(1), w.pauseTarget, jobs.submit(m, 0), jobs.allReplicated(), w.valkey.command("SAVE"), w.resumeTarget, jobs.finished(0),
		after(time.Second+sweepInterval),
	)
}

func snapshotBefore(w *testbed) []step {
	m := w.members[0]
	return []step{w.staleSnapshot(), do(m.terminate), w.valkey.crash, w.valkey.start, m.start}
}

func snapshotAfter(w *testbed) []step {
	m := w.members[0]
	return []step{w.staleSnapshot(), w.valkey.crash, do(m.terminate), m.start, w.valkey.start}
}

func snapshotLater(w *testbed) []step {
	m := w.members[0]
	return []step{
		w.staleSnapshot(), do(m.terminate), m.start, eventually(w.replicated),
		w.valkey.crash, eventually(m.hasState("unavailable")), w.valkey.start,
	}
}

// smallMemory leaves Valkey room for fewer than half of the jobs in untrusted.
const smallMemory = "4mb"

// evictKeys makes the server evict keys from its next start on.
func (s *valkeyServer) evictKeys() {
	s.Args = append(s.Args, "--maxmemory-policy", "allkeys-lru", "--maxmemory", smallMemory)
}

// untrusted submits jobs while Valkey may evict their copies. The node must report the given state, and call no job replicated.
func (w *testbed) untrusted(state string) step {
	m, jobs := w.members[0], w.newBatch("untrusted"+bulkySuffix, 150)
	return inOrder(jobs.submit(m, 2*time.Second), jobs.noneReplicated(), w.expect(eventually(m.hasState(state))))
}

// stopEvicting corrects Valkey's settings. Once the node reports that all jobs have copies, they must survive its disk.
func (w *testbed) stopEvicting() step {
	return inOrder(
		w.valkey.command("CONFIG SET maxmemory 0 maxmemory-policy noeviction"), eventually(w.replicated), w.replaceDisk(w.members[0]),
	)
}

func evicting(w *testbed) []step {
	w.valkey.evictKeys()
	return []step{w.launch(1), w.pauseTarget, w.untrusted("evicting"), w.stopEvicting()}
}

func evictingLate(w *testbed) []step {
	w.valkey.evictKeys()
	return []step{w.launch(0), w.valkey.crash, w.members[0].start, w.pauseTarget, w.valkey.start, w.untrusted("evicting"), w.stopEvicting()}
}

func evictingChanged(w *testbed) []step {
	earlier := w.newBatch("earlier"+bulkySuffix, 100)
	return []step{
		w.launch(1), w.pauseTarget, earlier.submit(w.members[0], time.Second), earlier.allReplicated(),
		w.valkey.command("CONFIG SET maxmemory-policy allkeys-lru maxmemory " + smallMemory), after(time.Second + slack), // the node checks once a second
		w.untrusted("evicting"), w.stopEvicting(),
	}
}

func infoDenied(w *testbed) []step {
	w.valkey.evictKeys()
	w.set("AQUIFER_VALKEY_URL", "valkey://aquifer:secret@"+w.valkey.proxy.addr)
	return []step{
		// Once it has +info, this is the ACL that docs/operate/replication.md recommends.
		w.launch(0), w.valkey.command("ACL SETUSER aquifer on >secret ~aquifer:* +@read +@write +@scripting +@connection +time"),
		w.members[0].start, w.pauseTarget,
		w.untrusted("unverified"), w.valkey.command("ACL SETUSER aquifer +info"), w.stopEvicting(),
	}
}

// oversized submits one job that exceeds Valkey's limit for a value. It may be lost with the disk unless it was called replicated.
func oversized(w *testbed) []step {
	m, small, huge := w.members[0], w.newBatch("small", 200), w.newBatch("oversized"+hugeSuffix, 1)
	w.valkey.Args = append(w.valkey.Args, "--proto-max-bulk-len", "10mb")
	w.set("AQUIFER_MAX_BODY_BYTES", fmt.Sprint(16<<20))
	submitHuge := func(ctx context.Context) error {
		defer w.disturb(caseNotCopied, m.id)()
		return huge.submit(m, 0)(ctx)
	}
	return []step{
		w.launch(1), w.pauseTarget, together(small.submit(m, 4*time.Second), inOrder(after(time.Second), submitHuge)),
		small.allReplicated(), w.replaceDisk(m),
	}
}
