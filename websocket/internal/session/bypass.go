package session

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// rememberedMessages is how far back an unrecorded session tracks its unanswered commands.
const rememberedMessages = 10_000

// bypass relays messages after the recorder has stopped, for a client that prefers service to recording. A socket never returns to
// recording: when the store is back, it closes between two answers, and the client's next socket is an ordinary one.
type bypass struct {
	*env
	client   *client
	backend  *backend
	recorder *recorder
	holder   *holder
	outbox   *outbox

	// onSpan is Session.OnUnrecorded.
	onSpan    func(Span) (marked <-chan struct{})
	returning bool
	last      protocol.Cursor // of the last message; zero until Start. The monitor guards it.
}

// Allow takes the function that Start calls, and Session.Returning. A nil function forbids the bypass.
func (p *bypass) Allow(onSpan func(Span) <-chan struct{}, returning bool) {
	p.onSpan = onSpan
	p.returning = returning
}

// Active reports whether the session is unrecorded.
func (p *bypass) Active() bool { return !p.last.IsZero() }

// CanTakeOver reports whether both connections can continue without the store. If not, the client's next socket opens unrecorded.
func (p *bypass) CanTakeOver() bool {
	return p.onSpan != nil && !p.life.Ending() && p.backend.Connected() && p.client.UpToDate() && !p.recorder.HasQueued()
}

// NeedsStore reports whether a failure of the store would end the session for good. That includes a site's unnamed
// session whose page has left the holder's socket, because the page can reach its backend connection only through the
// store.
func (p *bypass) NeedsStore() bool {
	if p.onSpan == nil {
		return true
	}
	follows := p.returning && !p.holder.Active()
	return p.site.OneConnection && !p.site.Named && (follows || p.client.Left())
}

// Start stops the recorder. It continues the span of a cursor that has one, and otherwise begins a span.
func (p *bypass) Start(after protocol.Cursor) {
	if _, continues := SpanOf(after); !continues {
		after = protocol.Cursor{Epoch: uint64(spanBegunBy(p.writer))}
	}
	p.last = after
	p.holder.Abandon()
	p.Metrics.unrecorded.Inc()
	p.client.Notify(protocol.Envelope{Type: protocol.TypeStatus, State: protocol.StateUnrecorded, StreamID: after})
	for _, e := range p.recorder.Abandon() {
		p.Relay(e)
	}
	marked := p.onSpan(Span(after.Epoch))
	p.mon.Spawn(func() {
		defer p.Metrics.unrecorded.Dec()
		select {
		case <-marked:
			p.closeAfterAnswer()
		case <-p.life.Connecting.Done():
		}
	})
}

// closeAfterAnswer makes the client reconnect. The caller must not hold the monitor.
func (p *bypass) closeAfterAnswer() {
	for start := time.Now(); ctxtime.Sleep(p.life.Connecting, time.Second); {
		p.mon.Lock()
		if !p.backend.Answering() || time.Since(start) >= recentCommand {
			p.life.End(ending{cause: "store_available", code: protocol.CloseRestart, reason: "store_available", flush: true})
		}
		p.mon.Unlock()
	}
}

// Relay passes a message on. It drops an ordinary command, whose client does not know yet that it must not resend it.
func (p *bypass) Relay(e transcript.Entry) {
	if e.Type == protocol.TypeCommand || p.life.Ending() {
		return
	}
	p.last.Seq++
	e.Cursor = p.last
	if e.Direction == transcript.FromBackend {
		p.outbox.Answer(&e)
		p.client.Notify(e.Envelope())
		p.recorder.Relayed(&e)
		return
	}
	e.Type = protocol.TypeCommand
	p.outbox.Add(&e)
	p.recorder.Relayed(&e)
	p.outbox.ForgetTrimmed(transcript.Bounds{Epoch: p.last.Epoch, Oldest: p.last.Seq - min(p.last.Seq, rememberedMessages), Newest: p.last.Seq})
	p.backend.StartForwarding()
}

// ReportLoss sends a loss marker if the session is unrecorded.
func (p *bypass) ReportLoss(why cause) {
	if p.Active() {
		p.Relay(why.marker())
	}
}

// Forwarded confirms a command if it is unrecorded.
func (p *bypass) Forwarded(e *transcript.Entry) {
	if e.Cursor.Epoch == p.last.Epoch {
		p.client.Notify(protocol.Envelope{Type: protocol.TypeCommandRelayed, MessageID: e.MessageID})
	}
}
