package session

import (
	"context"
	"crypto/rand"
	"hash/fnv"
	"maps"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// Span identifies a time in which a client's sockets were not recorded. It is the epoch of the cursors that the client gets meanwhile,
// so the client carries it to the next node, even if this one is killed. Spans are lower than the epochs of transcripts.
type Span uint64

// firstSpan begins a range of as many spans, which ends in 1987 as a Unix millisecond.
const firstSpan = 1 << 38

// SpanOf returns the span of a cursor, and whether the cursor has one.
func SpanOf(c protocol.Cursor) (Span, bool) { return Span(c.Epoch), c.Epoch/firstSpan == 1 }

// spanBegunBy derives a span from its first writer, whose connection the store may still list.
func spanBegunBy(writer string) Span {
	h := fnv.New64a()
	h.Write([]byte(writer))
	return Span(firstSpan + h.Sum64()%firstSpan)
}

// MarkSpan records a span's loss marker, unless the transcript has it. It returns the state afterwards, and a cursor before the marker.
func (sh *Shared) MarkSpan(ctx context.Context, id string, span Span) (transcript.State, protocol.Cursor, error) {
	for {
		state, err := sh.Store.Open(ctx, id)
		c := decodeConnections(state.Connections)
		if before, exists := state.Position(c.BeforeSpan); err != nil || c.Span == span && exists && state.Covers(before) {
			return state, c.BeforeSpan, err
		}
		c.Span, c.BeforeSpan = span, state.StreamID(state.At(state.Newest))
		c.mark(cause{Reason: protocol.ReasonStoreUnavailable})
		maps.DeleteFunc(c.Open, func(writer string, _ bool) bool { return spanBegunBy(writer) == span })
		if spanBegunBy(c.Holder) == span {
			c.Holder = ""
		}
		receipt, err := sh.Store.Append(ctx, id, transcript.Batch{
			Writer: rand.Text(), Seen: state.At(state.Newest), Entries: c.markers, Swap: &transcript.Swap{Old: state.Connections, New: c.encode()},
		})
		if err != nil {
			return state, c.BeforeSpan, err
		}
		if !receipt.Conflict {
			sh.Metrics.losses.WithLabelValues(string(protocol.ReasonStoreUnavailable)).Inc()
			state.Bounds, state.Connections = receipt.Bounds, receipt.Connections
			return state, c.BeforeSpan, nil
		}
	}
}
