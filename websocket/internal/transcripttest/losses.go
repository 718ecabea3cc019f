package transcripttest

import (
	"slices"
	"strconv"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func markedTail(s *session) {
	old := s.apply(transcript.Batch{Entries: []transcript.Entry{event("kept", "")}, Swap: &transcript.Swap{New: "a"}, MarkLoss: true})
	r := s.apply(transcript.Batch{Seen: old.At(2), Entries: []transcript.Entry{event("next", "")}, MarkLoss: true})
	s.equal("outcomes", r.Outcomes, []transcript.Outcome{{Seq: 2}})
	s.equal("connections", r.Connections, "a")
	marker := s.read(r.At(0), 1).Entries[0].Envelope()
	s.equal("the first entry", marker, protocol.Envelope{Type: protocol.TypeLoss, StreamID: r.At(1), Reason: protocol.ReasonTranscriptLost})
}

func swapping(s *session) {
	first := s.apply(transcript.Batch{Entries: []transcript.Entry{command("a")}, Swap: &transcript.Swap{New: "one"}})
	s.equal("waiting after the first command", first.Waiting, false)
	late := s.apply(transcript.Batch{Entries: []transcript.Entry{event("e", "")}, Claim: true, Swap: &transcript.Swap{New: "two"}})
	s.equal("a conflict", late, transcript.Receipt{Bounds: first.Bounds, Conflict: true, Connections: "one"})
	s.equal("state", s.open(), transcript.State{Bounds: first.Bounds, Queued: 1, Connections: "one"})
	s.equal("waiting", s.apply(transcript.Batch{Swap: &transcript.Swap{Old: "one", New: "two"}}).Waiting, true)
	s.equal("in a page", s.read(first.At(1), 1).Connections, "two")
	s.equal("in a receipt", s.claim().Connections, "two")
	s.equal("waiting after the claim", s.append().Waiting, false)
}

func uniqueness(s *session) {
	unique := func(entries ...transcript.Entry) []transcript.Outcome {
		return s.apply(transcript.Batch{Entries: entries, Unique: true, Claim: true}).Outcomes
	}
	s.equal("one ID in three types", unique(command("a"), ack("a"), event("a", "")), []transcript.Outcome{{Seq: 1}, {Seq: 2}, {Seq: 3}})
	s.equal("repeated", unique(ack("a"), event("a", ""), event("b", ""), event("b", "")),
		[]transcript.Outcome{{Seq: 2, Duplicate: true}, {Seq: 3, Duplicate: true}, {Seq: 4}, {Seq: 4, Duplicate: true}})
	s.equal("unanswered", ids(s.open().Unanswered), "")
}

func trimmedCommands(s *session) {
	r := s.apply(transcript.Batch{Entries: []transcript.Entry{command("first"), event("e", "")}, Unique: true, Claim: true})
	for i := range 50 {
		var commands []transcript.Entry
		for j := range 10 {
			commands = append(commands, command(strconv.Itoa(10*i+j)))
		}
		r = s.claim(commands...)
	}
	s.equal("trimmed", r.Oldest > 300, true)
	s.equal("bounds", s.open().Bounds, r.Bounds)
	s.equal("covers the cursors 1 and 2", [2]bool{r.Covers(r.At(1)), r.Covers(r.At(2))}, [2]bool{false, true})
	r = s.claim(slices.Repeat([]transcript.Entry{event("e", "")}, 300)...)
	s.equal("covers a cursor before trimmed events", r.Covers(r.At(502)), false)
}
