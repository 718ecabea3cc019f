package session

import (
	"context"
	"slices"

	"github.com/aquifer-fleet/aquifer/websocket/internal/budget"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// collectClaims returns the entries of the queued commands that a batch has claimed, and reports those that it should have
// claimed. It blocks.
func (r *recorder) collectClaims(b transcript.Batch, receipt transcript.Receipt) ([]transcript.Entry, error) {
	claimed, err := r.fetch(receipt.Claimed)
	if err != nil || r.raw || receipt.Conflict || !b.Claim {
		return claimed, err
	}
	if len(receipt.Claimed) < r.queued.count && r.queuedIn == receipt.Epoch {
		err = r.reportClaimedElsewhere(b, receipt)
	}
	return claimed, err
}

// fetch reads the entries of claimed commands. A command whose entry is gone is reported instead. It blocks.
func (r *recorder) fetch(commands []transcript.Command) (entries []transcript.Entry, err error) {
	var page transcript.Page
	for _, c := range commands {
		if c.Cursor.Compare(r.outbox.Last()) <= 0 {
			continue // The store has lost this socket's earlier claim.
		}
		for len(page.Entries) > 0 && page.Entries[0].Cursor.Compare(c.Cursor) < 0 {
			page.Entries = page.Entries[1:]
		}
		if len(page.Entries) == 0 {
			page, err = r.readPage(r.Live, protocol.Cursor{Epoch: c.Cursor.Epoch, Seq: c.Cursor.Seq - 1}, r.ReadBatch)
			if err != nil {
				return nil, err
			}
		}
		if len(page.Entries) > 0 && page.Entries[0].Cursor == c.Cursor {
			entries = append(entries, page.Entries[0])
		} else {
			r.client.ReportMaybeExecuted(c)
		}
	}
	return entries, nil
}

// reportClaimedElsewhere reports the unanswered commands that another socket took while they waited for this one's backend.
// That socket may be dead, and its own reports would then reach nobody. It blocks.
func (r *recorder) reportClaimedElsewhere(b transcript.Batch, receipt transcript.Receipt) (err error) {
	var state transcript.State
	err = r.storeCall(r.Live, func(ctx context.Context) error {
		state, err = r.Store.Open(ctx, r.id)
		return err
	})
	for _, c := range state.Unanswered {
		inBatch := slices.ContainsFunc(b.Entries, func(e transcript.Entry) bool {
			return e.Direction == transcript.FromClient && e.MessageID == c.MessageID
		})
		ours := inBatch || r.outbox.Unanswered(c.MessageID) || slices.Contains(receipt.Claimed, c)
		if !ours && c.Cursor.Seq <= receipt.Newest {
			r.client.ReportMaybeExecuted(c)
		}
	}
	return err
}

// updateQueued stops counting the queued commands once they have left the store.
func (r *recorder) updateQueued(b transcript.Batch, receipt transcript.Receipt) {
	if r.HasQueued() && r.queuedIn != receipt.Epoch { // the commands were lost with their transcript
		r.client.Drop(tryAgain(protocol.ReasonReplayGap))
	}
	if b.Claim || r.raw && !receipt.Waiting {
		r.queued = load{}
	}
}

// publish hands a recorded batch to the client and to the backend.
func (r *recorder) publish(b transcript.Batch, receipt transcript.Receipt, claimed []transcript.Entry) {
	for i := range b.Entries {
		if o := receipt.Outcomes[i]; !o.Duplicate { // the merge skips an entry without a cursor
			b.Entries[i].Cursor = receipt.At(o.Seq)
		}
	}
	r.client.Publish(receipt.Bounds, b.Entries)
	for i := range claimed {
		if claimed[i].Cursor.Compare(r.staleUpTo) > 0 {
			r.commands.add(&claimed[i])
			r.outbox.Add(&claimed[i])
		}
		if r.raw {
			r.reported = append(r.reported, claimed[i].MessageID)
		}
	}
	for i := range b.Entries {
		e, outcome := &b.Entries[i], receipt.Outcomes[i]
		switch {
		case e.Direction == transcript.FromClient:
			r.commandRecorded(e, receipt.At(outcome.Seq), outcome, b.Claim)
		case e.Type == protocol.TypeLoss:
			r.backend.CountLoss(e.Envelope().Reason)
		default:
			r.eventRecorded(e, outcome)
		}
	}
	r.outbox.ForgetTrimmed(receipt.Bounds)
	r.client.StartDelivery()
	r.backend.StartForwarding()
}

func (r *recorder) commandRecorded(e *transcript.Entry, at protocol.Cursor, o transcript.Outcome, claimed bool) {
	r.client.Acknowledge(e.MessageID, at)
	if o.Duplicate {
		r.commands.remove(e)
		if o.Unanswered && !r.raw && !r.outbox.Unanswered(e.MessageID) {
			r.client.ReportMaybeExecuted(transcript.Command{Cursor: at, MessageID: e.MessageID})
		}
		return
	}
	r.Metrics.fromClient.Inc()
	if claimed {
		r.outbox.Add(e)
		return
	}
	r.commands.remove(e)
	r.queued.add(e)
	r.queuedIn = at.Epoch
}

func (r *recorder) eventRecorded(e *transcript.Entry, o transcript.Outcome) {
	if !o.Duplicate {
		r.Metrics.fromBackend.Inc()
		r.lastID = e.MessageID
		r.backlog.Add(e)
		if len(e.Payload) > budget.FreeBytes {
			r.client.ExpectLargePages()
		}
	}
	r.events.remove(e)
	r.outbox.Answer(e)
}

// LastEventID returns the ID of the last ack or event in the transcript, after which the backend resumes. It blocks.
func (r *recorder) LastEventID() string {
	if r.stopped {
		return r.lastID
	}
	if err := r.findLastID(r.newest); err != nil {
		r.Fail(err)
	}
	return r.lastID
}

// LastEventIDUpTo is LastEventID for a session that has not started. It blocks.
func (r *recorder) LastEventIDUpTo(end protocol.Cursor) (string, error) {
	err := r.findLastID(end)
	return r.lastID, err
}

// findLastID searches the transcript backwards, in growing steps, for the backend's last ack or event. It blocks.
func (r *recorder) findLastID(end protocol.Cursor) error {
	for step := uint64(4); end.Seq > 0; step = min(4*step, 256) {
		start := protocol.Cursor{Epoch: end.Epoch, Seq: end.Seq - min(step, end.Seq)}
		found := false
		for at := start; at.Seq < end.Seq; { // a page may end early
			page, err := r.readPage(r.Replays, at, int(end.Seq-at.Seq))
			if err != nil || len(page.Entries) == 0 || page.Oldest > end.Seq {
				return err
			}
			for _, e := range page.Entries {
				at = e.Cursor
				if e.Direction == transcript.FromBackend && e.Type != protocol.TypeLoss && !e.Appended() {
					r.lastID, found = e.MessageID, true
				}
			}
		}
		if found {
			return nil
		}
		end = start
	}
	return nil
}
