package batchrun

import "testing"

func TestAnswersAtTheTokenLimitAreCounted(t *testing.T) {
	s := prepare(t, optionsFor(t, "text\na\nb\nc\n", summarize))
	for i, body := range []string{
		`{"choices":[{"message":{"content":"A"},"finish_reason":"length"}]}`,
		`{"choices":[{"message":{"content":"B"},"finish_reason":"stop"}]}`,
		`{"content":[{"text":"C"}],"stop_reason":"max_tokens"}`,
	} {
		if err := s.journal.add(success(s.requests()[i].Key, []byte(body))); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := writeOutput(t.Context(), s.state, s.input, s.journal); got.CutOff != 2 || got.Failed != 0 || err != nil {
		t.Errorf("got %+v, %v", got, err)
	}
}
