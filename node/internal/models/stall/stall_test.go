package stall

import (
	"testing"
	"time"
)

var start = time.Unix(1e9, 0)

func at(seconds int) time.Time { return start.Add(time.Duration(seconds) * time.Second) }

func newCall(tokens float64, streams bool) *Call {
	return &Call{Model: "m", Tokens: tokens, Streams: func() bool { return streams }, Move: func() {}}
}

// warmServer has taken a second for an empty prompt, and so a millisecond for a token.
func warmServer() (*Server, *Times) {
	s, times, c := new(Server), new(Times), newCall(0, true)
	s.Start(c, at(-1))
	s.FirstOutput(c, true, times, at(0))
	return s, times
}

func TestTheLongestPromptSetsTheBound(t *testing.T) {
	s, times := warmServer()
	s.Start(newCall(0, true), at(0))
	s.Start(newCall(19_000, true), at(0))
	if calls, _ := s.Overdue(times, at(79)); len(calls) != 0 {
		t.Errorf("%d calls move before four times the expected 20 s", len(calls))
	}
	if calls, _ := s.Overdue(times, at(81)); len(calls) != 2 {
		t.Errorf("%d calls move after it, want both", len(calls))
	}
}

func TestOutputForOtherCallsIsNoStall(t *testing.T) {
	s, times := warmServer()
	s.Start(newCall(0, true), at(0))
	for second := 5; second < 600; second += 5 {
		if calls, test := s.Overdue(times, at(second)); len(calls) != 0 || test {
			t.Fatalf("a stall after %d s", second)
		}
		s.Output(at(second))
	}
}

func TestOnlyAStoppedServerLosesACallThatMayBeWorking(t *testing.T) {
	otherModel := newCall(0, true)
	otherModel.Model = "not loaded"
	for name, c := range map[string]*Call{"not streamed": newCall(0, false), "loading": otherModel} {
		s, times := warmServer()
		s.Start(c, at(0))
		if calls, test := s.Overdue(times, at(100)); len(calls) != 0 || !test {
			t.Errorf("%s: %d calls move, and test is %v", name, len(calls), test)
		}
		if calls := s.Stopped(times, at(105)); len(calls) != 1 {
			t.Errorf("%s: %d calls move from a stopped server", name, len(calls))
		}
	}
}

func TestAMoveDoublesTheBound(t *testing.T) {
	s, times := warmServer()
	c := newCall(0, true)
	s.Start(c, at(0))
	if calls, _ := s.Overdue(times, at(10)); len(calls) != 1 || times.firstToken(c) != 20*time.Second {
		t.Errorf("%d calls have moved, and the bound is %v", len(calls), times.firstToken(c))
	}
}

func TestBufferedCallExplainsSilenceUntilItEnds(t *testing.T) {
	s, times := warmServer()
	tool := newCall(0, true)
	tool.Buffered = true
	s.Start(tool, at(0))
	s.Start(newCall(0, true), at(0))
	s.FirstOutput(tool, true, times, at(1))
	if calls, _ := s.Overdue(times, at(100)); len(calls) != 0 {
		t.Error("the call behind it moves")
	}
	s.End(tool)
	if calls, _ := s.Overdue(times, at(200)); len(calls) != 1 {
		t.Error("a later stall is missed")
	}
}

func TestStreamBehindAnUnstreamedCallKeepsItsPlace(t *testing.T) {
	s, times := warmServer()
	whole, stream := newCall(0, false), newCall(0, true)
	stream.Responded = true
	s.Start(whole, at(0))
	s.Start(stream, at(1))
	if calls, test := s.Overdue(times, at(100)); len(calls) != 0 || !test {
		t.Errorf("%d calls move, and test is %v", len(calls), test)
	}
	if calls, _ := s.Overdue(times, at(125)); len(calls) != 1 || calls[0] != stream {
		t.Error("the stream stays at an engine that hangs")
	}
}
