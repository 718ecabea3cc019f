package transcripttest

import "github.com/aquifer-fleet/aquifer/websocket/transcript"

func duplicates(s *session) {
	r := s.append(command("a"), command("a"), event("e", ""), event("e", ""))
	s.equal("within a batch", r.Outcomes, []transcript.Outcome{{Seq: 1}, {Seq: 1, Duplicate: true}, {Seq: 2}, {Seq: 3}})
	r = s.claim(command("a"), command("b"), command("b"))
	s.equal("while being claimed", r.Outcomes, []transcript.Outcome{{Seq: 1, Duplicate: true}, {Seq: 4}, {Seq: 4, Duplicate: true}})
	s.equal("once claimed", s.append(command("a")).Outcomes, []transcript.Outcome{{Seq: 1, Duplicate: true, Unanswered: true}})
	s.append(ack("a"))
	s.equal("once answered", s.append(command("a")).Outcomes, []transcript.Outcome{{Seq: 1, Duplicate: true}})
	s.equal("entries", s.open().Newest, uint64(5))
}

func claiming(s *session) {
	s.claim(command("x"))
	s.append(command("c"), event("e", ""), command("a"))
	s.append(command("b"))
	state := s.open()
	s.equal("queued", state.Queued, 3)
	s.equal("unanswered", state.Unanswered, []transcript.Command{{Cursor: state.At(1), MessageID: "x"}})
	r := s.claim()
	s.equal("claimed", r.Claimed, []transcript.Command{
		{Cursor: r.At(2), MessageID: "c"}, {Cursor: r.At(4), MessageID: "a"}, {Cursor: r.At(5), MessageID: "b"},
	})
	s.equal("claimed again", ids(s.claim(command("d")).Claimed), "")
	state = s.open()
	s.equal("queued after the claim", state.Queued, 0)
	s.equal("unanswered after the claim", ids(state.Unanswered), "xcabd")
}

func settling(s *session) {
	s.claim(command("a"), command("b"), command("c"), command("d"))
	s.append(ack("a"), event("d", "b"), ack("unknown")) // an event's own ID answers nothing
	s.equal("after the answers", ids(s.open().Unanswered), "cd")
	s.apply(transcript.Batch{Reported: []string{"c", "a", "unknown"}})
	s.equal("after the report", ids(s.open().Unanswered), "d")
	s.equal("an ID that was only answered", s.append(command("unknown")).Outcomes, []transcript.Outcome{{Seq: 8}})
}
