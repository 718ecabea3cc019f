package session

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/internal/budget"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// fullPause is the time between two attempts to record entries for which the store has no room.
const fullPause = 250 * time.Millisecond

// recorder appends the messages of both directions to the transcript, and counts them until they leave the session. Its worker
// alone appends, one batch at a time.
type recorder struct {
	*env
	client  *client
	backend *backend
	tracker *tracker
	outbox  *outbox
	backlog *backlog

	// The monitor guards the fields below.
	inbox    []transcript.Entry // received and not yet handed to the store
	reported []string           // the IDs of commands that the next batch settles
	commands load               // in the inbox, being recorded or in the outbox
	events   load               // in the inbox or being recorded
	queued   load               // commands that wait in the store for a backend; the bytes are those that this socket has received
	queuedIn uint64             // their epoch
	// staleUpTo is the last command that was meant for an earlier backend connection, and is dropped.
	staleUpTo protocol.Cursor

	commandLease, eventLease budget.Lease

	recording bool // the worker runs
	stopped   bool // nothing more is recorded
	failed    bool // the worker is to start the bypass
	claim     bool // a batch is due even if it is empty
	claiming  bool // a batch that claims commands is in flight
	deferred  bool // the last batch did not claim, because the outbox was full

	newest             protocol.Cursor // according to the last receipt
	lastID             string          // of the last ack or event recorded
	fullSince, retryAt time.Time       // zero while the store takes entries
	appendingSince     time.Time       // zero between two appends
	startedAt          time.Time       // see withheldUntil
	withholdTimer      *time.Timer     // nil until commands are withheld
}

// Open registers the writer in this process. It precedes every other call, and does not need the monitor.
func (r *recorder) Open() {
	r.commandLease, r.eventLease = r.CommandMemory.Lease(), r.EventMemory.Lease()
	r.writers.Store(r.writer, nil)
}

// Close undoes Open. It follows every other call, and does not need the monitor.
func (r *recorder) Close() {
	r.commandLease.Set(0)
	r.eventLease.Set(0)
	r.writers.Delete(r.writer)
}

// Start counts the commands that earlier sockets have left in the store.
func (r *recorder) Start(state transcript.State) {
	r.queued.count, r.queuedIn = state.Queued, state.Epoch
	r.startedAt = time.Now()
	if r.site.OneConnection {
		r.staleUpTo = state.At(state.Newest)
	}
}

// Enqueue adds a received message to the inbox.
func (r *recorder) Enqueue(e transcript.Entry) {
	if r.bypass.Active() {
		r.bypass.Relay(e)
	}
	if r.stopped {
		return
	}
	if e.Direction == transcript.FromClient {
		r.commands.add(&e)
	} else {
		r.events.add(&e)
	}
	r.inbox = append(r.inbox, e)
	r.Account()
	r.StartRecording()
}

// Settle records that the client has received the maybe_executed of these commands.
func (r *recorder) Settle(ids []string) {
	r.reported = append(r.reported, ids...)
	r.StartRecording()
}

// Claim requests a batch, even an empty one. It claims the queued commands, if the backend takes them, and reads the stored state.
func (r *recorder) Claim() {
	r.claim = true
	r.StartRecording()
}

// Sync is Claim, unless the session is ending.
func (r *recorder) Sync() {
	if !r.life.Ending() {
		r.Claim()
	}
}

// StartRecording starts the worker, unless it runs.
func (r *recorder) StartRecording() {
	if !r.recording {
		r.mon.StartWorker(&r.recording, r.record)
	}
}

// Idle reports whether the worker has ended.
func (r *recorder) Idle() bool { return !r.recording }

// due reports whether there is a reason for a batch. A raw session's settled commands wait for the next one.
func (r *recorder) due() bool {
	settles := len(r.reported) > 0 && !r.raw
	return len(r.inbox) > 0 && !r.withholdsCommands() || r.tracker.Pending() > 0 || settles || r.claim
}

// withholdsCommands reports whether the inbox waits for this socket's backend connection. From the store's queue, its
// commands would go to the connection of another socket, whose client may be gone. They are unconfirmed meanwhile, so a
// crash makes the client resend them. They are queued after all if this socket ends first, or if the other one outlasts
// the time in which it would have been found dead.
func (r *recorder) withholdsCommands() bool {
	waits := !r.backend.Connected() && r.events.count == 0 && !r.life.Ending()
	return waits && time.Now().Before(r.withheldUntil())
}

// withheldUntil returns when withholdsCommands ends at the latest. It also covers acceptanceWait.
func (r *recorder) withheldUntil() time.Time {
	switch {
	case !r.raw && r.tracker.OpenElsewhere():
		return r.startedAt.Add(r.DeadSocketTime + backendCloseTimeout)
	case r.tracker.Unaccepted() && !r.backend.BackingOff() && r.tracker.Current().Generation == 0:
		return r.startedAt.Add(acceptanceWait)
	}
	return time.Time{}
}

// DropUnaccepted drops the unconfirmed commands after a rejection, unless the backend has accepted the same
// credentials before.
func (r *recorder) DropUnaccepted() {
	if !r.tracker.Unaccepted() {
		return
	}
	for i := range r.inbox {
		r.commands.remove(&r.inbox[i])
	}
	r.inbox = nil
}

// resumeAfterWithholding starts the worker when withholdsCommands ends at the latest.
func (r *recorder) resumeAfterWithholding() {
	if r.withholdTimer != nil {
		r.withholdTimer.Stop()
	}
	r.withholdTimer = time.AfterFunc(time.Until(r.withheldUntil()), func() {
		r.mon.Lock()
		defer r.mon.Unlock()
		r.StartRecording()
	})
}

// record appends the inbox to the transcript as one batch and passes on what was recorded. It reports whether there may be more
// to do.
func (r *recorder) record() bool {
	if r.failed && !r.stopped {
		r.startBypass()
	}
	if r.stopped || !r.due() {
		if len(r.inbox) > 0 && !r.stopped {
			r.resumeAfterWithholding()
		}
		return false
	}
	if r.mayFetchMuch() {
		release := r.ReservePage(r.CommandMemory)
		defer release()
	}
	inbox := r.takeInbox()
	if r.stopped { // while the worker waited
		return false
	}
	reported, edits := r.reported, r.tracker.Pending()
	b := r.nextBatch(inbox)
	receipt, err := r.append(b)
	if errors.Is(err, transcript.ErrFull) {
		waited := r.scheduleRetry()
		if waited < r.StoreTimeout {
			r.putBack(inbox, reported)
			r.claim = r.claim || b.Claim
			r.claiming = false
			return true
		}
	}
	var claimed []transcript.Entry
	if err == nil {
		claimed, err = r.collectClaims(b, receipt)
	}
	r.claiming = false
	if err != nil {
		r.putBack(inbox, reported)
		r.failBatch(b, err)
		return true
	}
	r.newest = receipt.At(receipt.Newest)
	if receipt.Conflict {
		r.putBack(inbox, reported)
		r.claim = true
		r.publish(transcript.Batch{}, receipt, nil)
	} else {
		r.backlog.SetSizeLimit(int(receipt.MaxBytes))
		if len(inbox) > 0 {
			r.fullSince, r.retryAt = time.Time{}, time.Time{}
		}
		r.tracker.Stored(edits)
		r.updateQueued(b, receipt)
		r.publish(b, receipt, claimed)
	}
	r.tracker.ObserveReceipt(b.Swap, receipt)
	return true
}

// takeInbox returns the entries of the next batch. While the store is full it returns none, so that the session can still
// connect and claim its queued commands, which may be what fills the store. It blocks.
func (r *recorder) takeInbox() []transcript.Entry {
	if !r.retryAt.IsZero() {
		r.mon.AwaitFor(time.Until(r.retryAt), func() bool { return r.tracker.Pending() > 0 || r.claim })
		if time.Now().Before(r.retryAt) {
			return nil
		}
	}
	if r.withholdsCommands() {
		return nil
	}
	inbox := r.inbox
	r.inbox = nil
	return inbox
}

// nextBatch adds to entries everything else that waits to be recorded.
func (r *recorder) nextBatch(entries []transcript.Entry) transcript.Batch {
	// Other sockets' commands stay in the store while the backend is slow to take them.
	overfull := r.commands.count > maxQueueLength || r.commands.bytes > 2*maxQueueBytes
	r.deferred = overfull && r.outbox.Len() > 0
	b := transcript.Batch{
		Writer: r.writer, Seen: later(r.client.Newest(), r.newest), Entries: entries, Reported: r.reported,
		Claim: r.backend.TakesCommands() && !r.deferred, Unique: r.backend.UniqueIDs(), MarkLoss: true,
		Chat: r.site.Named, Tenant: r.tenant,
	}
	r.reported = nil
	r.claim, r.claiming = false, b.Claim
	if r.raw && b.Claim { // A raw backend answers no command, so the claim settles it.
		for i := range b.Entries {
			if e := &b.Entries[i]; e.Direction == transcript.FromClient {
				b.Reported = append(b.Reported, e.MessageID)
			}
		}
	}
	r.tracker.AddEdits(&b)
	return b
}

// append writes a batch to the store. It blocks.
func (r *recorder) append(b transcript.Batch) (receipt transcript.Receipt, err error) {
	g := r.Live
	if r.life.Ending() && r.events.count == 0 {
		g = r.Closings
	}
	r.appendingSince = time.Now()
	defer func() { r.appendingSince = time.Time{} }()
	err = r.storeCall(g, func(ctx context.Context) error {
		start := time.Now()
		receipt, err = r.Store.Append(ctx, r.id, b)
		r.Metrics.appendSeconds.Observe(time.Since(start).Seconds())
		return err
	})
	return receipt, err
}

// scheduleRetry delays the next entries because the store is full. It returns how long the store has been full.
func (r *recorder) scheduleRetry() time.Duration {
	now := time.Now()
	if r.fullSince.IsZero() {
		r.fullSince = now
	}
	r.retryAt = now.Add(fullPause)
	return now.Sub(r.fullSince)
}

// putBack returns the parts of a batch that was not applied.
func (r *recorder) putBack(inbox []transcript.Entry, reported []string) {
	r.inbox = slices.Concat(inbox, r.inbox)
	r.reported = slices.Concat(reported, r.reported)
}
