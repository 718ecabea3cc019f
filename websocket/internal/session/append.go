package session

import (
	"context"

	"github.com/aquifer-fleet/aquifer/websocket/internal/budget"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// Append records a batch with one event that no socket has received. The session's newest socket in this process gets
// the event with its position from the receipt, and so need not read it back.
func (sh *Shared) Append(ctx context.Context, session string, b transcript.Batch) (transcript.Receipt, error) {
	found, _ := sh.latest.Load(session)
	s, _ := found.(*Session)
	if s == nil || len(b.Entries[0].Payload) > budget.FreeBytes { // a large one waits for the memory budget
		return sh.Store.Append(ctx, session, b)
	}
	b.Informed = s.writer
	receipt, err := sh.Store.Append(ctx, session, b)
	if err != nil || receipt.Outcomes[0].Duplicate || !s.publish(b.Entries[0], receipt) {
		s.wake() // a failed attempt may have recorded it
	}
	return receipt, err
}

// publish passes a recorded event to the client, and reports whether it could.
func (s *Session) publish(e transcript.Entry, receipt transcript.Receipt) bool {
	s.mon.Lock()
	defer s.mon.Unlock()
	if !s.client.Started() || s.recorder.Stopped() || s.bypass.Active() || !s.tracker.Has(receipt.Connections) {
		return false // a read finds out whether the client may still have the transcript
	}
	e.Cursor = receipt.At(receipt.Outcomes[0].Seq)
	s.client.Publish(receipt.Bounds, []transcript.Entry{e})
	s.client.StartDelivery()
	s.syncIfWriting()
	return true
}
