// Package queue decides which waiting job is sent next, and when.
//
// Each tenant has a FIFO queue per target and priority, identified by a job.Lane. A target's tenant queues are served by start-time fair
// queueing. The target's pace.Budget decides when the next job gets a permit to run (a Turn) and how many
// may be in flight. A target therefore never exceeds its limits, however many tenants it has, and a known tenant waits for
// about one job of every other tenant. New tenants wait for their first permit in one queue; see pace.Target.Introduce. While clients give
// up, a queue of calls serves the newest first; see abandoned_calls.go.
//
// A tenant's queues of different priorities use one pace.Flow, so they have one share, one throttle and one backlog. A route's calls
// have a further flow for each model and size, and these flows are siblings with one share; see tenant_index.go. Whichever flow is
// due, the tenant's highest priority starts, except that a lower one starts once for every nine of its jobs; see priority.go.
//
// At a target with pace.Metering, jobs count by their cost and tenants by their weight; see pricing.go. A route may also
// limit each user; see user_limits.go.
//
// Waiting jobs and tenants cost no goroutines. Scheduling runs under the target's lock, either in the goroutine that adds a job
// or frees a slot, or on the target's single timer. Each permit runs in its own goroutine. A target has one more goroutine
// while it reads queued jobs from disk.
//
// A web request waits like a job, but runs on the goroutine of its connection; see Guest. Like the other plain calls of waiting clients,
// it first waits for its turn in a fair tree; see plain_calls.go.
//
// A job whose client waits on an open connection may bypass the queue (Direct) if nothing is queued for its target. Such a job
// is tracked and counted like any other and takes a concurrency slot, but its tenant's fair share is not charged. Any other job
// that arrives while its target has spare capacity also starts immediately (Expect, Start), and is charged. Neither kind enters
// a window.
//
// A job can stall after it gets its permit, for example while a slow store records the attempt. Its Runner therefore calls
// Depart just before sending, so that jobs that stalled together are still sent at the rate limit. A job that would wait too
// long returns its permit and rejoins its tenant queue. There it obeys the target's latest limits, holds no slot, and can be
// stopped, withdrawn or handed off like any other waiting job.
//
// The queue lives in memory and writes nothing to the store. After a restart, Restore rebuilds it from the store. It reads a
// request's headers and body to estimate its cost, but leaves sending it and recording its result to the Runner.
//
// # What is in memory
//
// Each tenant queue keeps a window of its next entries in memory. Later entries exist only in the store and cost no memory. The
// window of a queue whose clients wait has no limit, because its newest call may be next. An unfinished
// job is in exactly one of four states:
//
//   - reserved: about to be stored or to rejoin its tenant queue (Reserve, Resume)
//   - in the window of its tenant queue, suspended beside it (SetSuspended, prompt_holds.go, outage.go), or in the tree of plain calls
//   - running: it holds a permit
//   - only on disk: after the window of its tenant queue, or scheduled for a retry after its Runner returned Waits
//
// A job in one of the first three states is called present. Each present job has a Place, indexed by job ID.
//
// # The refill protocol
//
// The store keeps a job in its tenant queue from insertion until the job finishes or is scheduled for a retry, even while the
// job is present. The store guarantees that entries become visible in ascending Order. For each tenant queue, this package
// tracks high, the highest Order that has ever been in memory, and more, which says that the disk may hold further entries. Two
// invariants hold whenever the target's lock is free:
//
//	(1) No entry up to high is only on disk.
//	(2) Unless more is set, no entry at all is only on disk.
//
// Push inserts an entry into the sorted window and raises high. If the entry is above high, and more is set or the window is
// full, Push leaves the entry on disk instead. It then sets more, and also sets dirty in case a concurrent read just missed the
// entry. An entry up to high enters the window even if the window is full, because of (1).
//
// When the window is half empty and more is set, the reader clears dirty, reads the entries above high from the store without
// the lock, and applies them under the lock. It skips an entry whose job is present (a reservation that is about to be pushed,
// or a job withdrawn while on disk). It also skips an entry that was removed after the read began; the tenant queue records
// such removals during a read. Every entry raises high, skipped or not. The reader clears more if it got fewer entries than it
// asked for and dirty is still clear.
//
// Nothing else moves high during a read: more is set, so Push leaves entries above high on disk. A reservation whose entry was
// skipped is later pushed with an Order up to high, so it enters the window. A reservation whose entry was not read has a
// higher Order than all entries that were, by the store's guarantee. Either way the job ends up in exactly one state.
//
// The entry of a direct attempt never enters a window and may be above high. A read skips the entry while the job is present.
// When the attempt ends, the tenant queue records the removal as it does for a cancelled reservation.
//
// The store's ordering guarantee has one exception. A job that was to start immediately but has to wait, or that returns its
// permit, may become visible after entries with a higher Order. A read in progress is then discarded and repeated.
//
// A failed read changes nothing and is retried with back-off indefinitely.
package queue
