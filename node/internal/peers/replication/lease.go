package replication

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// lease is the node's lease and what its renewals have shown.
type lease struct {
	state atomic.Int32
	view  atomic.Pointer[leaseView]
	// interrupted is set when a call fails, and cleared by the next renewal.
	interrupted atomic.Bool

	// ended is set once the process has given up or lost the lease for good.
	ended atomic.Bool
	// checkedAt is Replicator.CheckedAt in Unix ms, and undropped holds the taken jobs that the node still had then.
	checkedAt atomic.Int64
	undropped atomic.Pointer[map[job.ID]bool]
	// overruled is set once Valkey has rejected a write to a copy that has moved. That may precede the view which counts taken jobs.
	overruled atomic.Bool
	// predecessor is the token of the previous process on the local store, which cannot be running any more.
	predecessor string

	mu sync.Mutex // serializes renewals and guards the fields below
	// inherited holds the checkpoints that the lease had before this process. They apply once the inbox is empty.
	inherited []stamp
	// memoryAt is when the node last read Valkey's memory, and memoryWrites holds the writers' counters of that time.
	memoryAt     time.Time
	memoryWrites [2]int64
}

// leaseView is the immutable result of a renewal. Times are Unix ms on Valkey's clock.
type leaseView struct {
	now int64
	// since is when the node's unbroken contact with Valkey began. A lapse counts only from then.
	since     int64
	renewedAt map[string]int64 // by node ID
	// completeAt is when renewedAt lists all running nodes again, after Valkey has lost data.
	completeAt int64
	// inbox and taken are the sizes of the node's inbox and of its list of taken jobs.
	inbox, taken int
	serverMemory
}

// serverMemory is what INFO shows of Valkey's memory. It is zero if Valkey does not show it.
type serverMemory struct {
	policy      string // maxmemory-policy
	used, limit int64  // bytes
}

// keepsCopies reports whether Valkey keeps all keys when it is full. The volatile policies would evict finished jobs, with their
// idempotency keys, and the lists of taken jobs.
func (v *leaseView) keepsCopies() bool { return v.policy == "noeviction" }

// alone reports whether all copies belong to jobs in the local store.
func (v *leaseView) alone() bool {
	return len(v.renewedAt) == 1 && v.inbox == 0 && v.now >= v.completeAt
}

// interval returns the time between two renewals.
func (r *Replicator) interval() time.Duration { return min(time.Second, r.cfg.Takeover/4) }

// staleAfter returns the age, in ms, from which a lease suggests that its node is gone.
func (r *Replicator) staleAfter() int64 { return 3 * r.interval().Milliseconds() }

// live reports whether a node is renewing its lease.
func (r *Replicator) live(v *leaseView, node string) bool {
	return v.now-v.renewedAt[node] < r.staleAfter()
}

// renewLoop renews the lease until ctx ends. It tries more often while Valkey is unavailable, because jobs get no copy until then.
func (r *Replicator) renewLoop(ctx context.Context) {
	last := time.Now()
	for ctxtime.Sleep(ctx, r.interval()/5) {
		if r.state() == unavailable || time.Since(last) >= r.interval() {
			last = time.Now()
			_ = r.renew(ctx) // renew logs the failure
		}
	}
}

// renew renews the lease and sets the state.
func (r *Replicator) renew(ctx context.Context) error {
	l := &r.lease
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended.Load() {
		return errUnavailable
	}
	last, began := l.view.Load(), time.Now()
	confirmed := [2]int64{r.inserter.confirmed.Load(), r.updater.confirmed.Load()}
	got, err := r.runAndWait(ctx, r.link, r.cfg.WaitReplicas, r.scripts.renew, r.token, strconv.FormatInt(last.now, 10),
		strconv.FormatInt(r.staleAfter(), 10), l.predecessor, r.cfg.Cluster, r.checkpointsForSuccessor(), r.cfg.Address, r.codec.keyIDs())
	var p renewal
	if err == nil {
		p, err = parseRenewal(got.reply)
	}
	if err == nil {
		if p.serverMemory = last.serverMemory; r.memoryDue(confirmed) || p.fresh {
			p.serverMemory, err = r.readMemory(ctx, last.serverMemory)
		}
		if r.applyRenewal(&p, confirmed); p.taken == 0 {
			l.undropped.Store(nil)
			l.checkedAt.Store(began.UnixMilli())
		}
	}
	switch {
	case hasCode(err, "SUPERSEDED"):
		r.supersede()
		l.ended.Store(true)
		l.state.Store(int32(released))
	case p.wanted && r.withoutCopy() == 0:
		r.supersede()
	case p.wanted:
		r.logFailure(ctx, errCannotYield)
	}
	if err == nil {
		r.setState(p.state(got.confirmed))
	} else if ctx.Err() == nil {
		r.setState(unavailable, err)
	}
	return err
}

// applyRenewal publishes the view of a renewal. It schedules a resync if Valkey has lost, or may have evicted, any of the node's
// writes. confirmed holds the writers' counters from before the renewal. The caller must hold the lease's mutex.
func (r *Replicator) applyRenewal(p *renewal, confirmed [2]int64) {
	l := &r.lease
	last, lost := l.view.Load(), p.fresh
	for i, w := range []*writer{&r.inserter.writer, &r.updater.writer} {
		if p.counters[i] < confirmed[i] {
			lost = true
			w.confirmed.Store(p.counters[i])
		}
	}
	p.completeAt, p.since = last.completeAt, last.since
	if lost && last.now > 0 {
		r.cfg.Logger.Warn("valkey has lost writes or the lease was revoked; copying all jobs again")
		p.completeAt = p.now + r.staleAfter()
	}
	if lost || p.keepsCopies() && !last.keepsCopies() {
		r.resync.due.Store(true)
	}
	if l.interrupted.Swap(false) || lost || p.now-last.now > r.staleAfter()+replicaWait.Milliseconds() {
		p.since = p.now
	}
	if p.fresh {
		l.inherited = parseCheckpoints(p.checkpoints)
	}
	if p.inbox == 0 {
		r.checkpoints.add(l.inherited)
		l.inherited = nil
	}
	l.view.Store(&p.leaseView)
}

// checkpointsForSuccessor returns the checkpoints to keep in the lease, from which a process on an empty disk inherits them. It
// returns "" while the lease has checkpoints that this process has yet to inherit. The caller must hold the lease's mutex.
func (r *Replicator) checkpointsForSuccessor() string {
	if len(r.lease.inherited) > 0 {
		return ""
	}
	return r.checkpoints.text()
}

// renewal is the reply of renewScript.
type renewal struct {
	leaseView
	fresh       bool // Valkey had no lease of this process
	full        bool
	wanted      bool    // a new process waits for the lease
	counters    []int64 // of the inserter and the updater
	checkpoints string  // of the previous holder, if fresh is set
}

func parseRenewal(reply valkey.ValkeyMessage) (p renewal, err error) {
	parts, err := reply.ToArray()
	if err != nil || len(parts) != 3 {
		return p, fmt.Errorf("unexpected reply to a renewal: %s", reply.String())
	}
	n, err := parts[0].AsIntSlice()
	if err != nil || len(n) != 8 {
		return p, fmt.Errorf("unexpected reply to a renewal: %s", reply.String())
	}
	p.now, p.fresh, p.full, p.wanted, p.inbox, p.taken, p.counters = n[0], n[1] == 1, n[2] == 1, n[3] == 1, int(n[4]), int(n[5]), n[6:]
	p.checkpoints, _ = parts[2].ToString()
	p.renewedAt, err = parts[1].AsIntMap()
	return p, err
}

// memoryDue reports whether a renewal must read Valkey's memory. A healthy node that writes no copies seldom needs to. The caller must
// hold the lease's mutex.
func (r *Replicator) memoryDue(writes [2]int64) bool {
	const idleRenewals = 10
	l := &r.lease
	if r.state() == healthy && writes == l.memoryWrites && time.Since(l.memoryAt) < idleRenewals*r.interval() {
		return false
	}
	l.memoryAt, l.memoryWrites = time.Now(), writes
	return true
}

// readMemory returns what the server that has the copies shows of its memory. If the call fails, it returns last with the error.
func (r *Replicator) readMemory(ctx context.Context, last serverMemory) (serverMemory, error) {
	info, err := link.Do(ctx, r.link, func(ctx context.Context, c valkey.Client) (string, error) {
		return c.Do(ctx, c.B().Info().Section("memory").Build().SetSlot(r.keys[0])).ToString()
	})
	if err != nil && !link.Refuses(err) {
		return last, err
	}
	field := func(name string) string {
		_, rest, _ := strings.Cut(info, "\n"+name+":")
		value, _, _ := strings.Cut(rest, "\n")
		return strings.TrimSpace(value)
	}
	bytes := func(name string) int64 {
		n, _ := strconv.ParseInt(field(name), 10, 64) // 0 for a field that is missing
		return n
	}
	limit := cmp.Or(bytes("maxmemory"), bytes("total_system_memory"))
	return serverMemory{policy: field("maxmemory_policy"), used: bytes("used_memory"), limit: limit}, nil
}

// Memory returns the bytes that Valkey used at the last reading, and its maxmemory or else its machine's memory. Both are 0 if
// Valkey does not show them.
func (r *Replicator) Memory() (used, limit int64) {
	v := r.lease.view.Load()
	if !r.state().reachable() { // an old reading must not stop batches for as long as Valkey is down
		return 0, v.limit
	}
	return v.used, v.limit
}
