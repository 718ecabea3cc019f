package session

import (
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// Fail handles an error of the store. The session ends, unless the bypass can take over after the batch that is in flight.
func (r *recorder) Fail(err error) {
	if r.life.Storing.Err() == nil {
		r.Warn("websocket transcript unavailable", "error", err)
	}
	switch {
	case r.bypass.Active():
	case r.bypass.CanTakeOver():
		r.failed = true
		r.StartRecording()
	default:
		r.Stop(tryAgain(protocol.ReasonStoreUnavailable))
	}
}

// failBatch is Fail for a batch, which the store may have applied. Without a claim, its commands would be forwarded a second time.
func (r *recorder) failBatch(b transcript.Batch, err error) {
	r.Fail(err)
	if !b.Claim {
		r.Stop(tryAgain(protocol.ReasonStoreUnavailable))
	}
}

func (r *recorder) startBypass() {
	if r.bypass.CanTakeOver() {
		r.bypass.Start(protocol.Cursor{})
	} else {
		r.Stop(tryAgain(protocol.ReasonStoreUnavailable))
	}
}

// Stop ends the session and leaves its backend connection without a recorded end.
func (r *recorder) Stop(e ending) {
	r.Abandon()
	r.life.End(e)
}

// Abandon ends the recording, and returns the messages that were waiting for it.
func (r *recorder) Abandon() []transcript.Entry {
	inbox := r.inbox
	r.stopped, r.inbox = true, nil
	r.commands, r.events = load{r.outbox.Len(), r.outbox.Bytes()}, load{}
	r.writers.Delete(r.writer)
	r.mon.Broadcast()
	return inbox
}

// Stopped reports whether nothing more is recorded.
func (r *recorder) Stopped() bool { return r.stopped }

// Relayed counts a message of the bypass.
func (r *recorder) Relayed(e *transcript.Entry) {
	if e.Direction == transcript.FromClient {
		r.commands.add(e)
	} else if e.Type != protocol.TypeLoss {
		r.lastID = e.MessageID
	}
	r.Account()
}
