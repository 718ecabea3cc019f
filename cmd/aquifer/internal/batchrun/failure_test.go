package batchrun

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestFailuresThatV040StoredAsSuccessesAreSentAgain(t *testing.T) {
	const (
		openAI    = `{"id":%[1]q,"custom_id":%[1]q,"error":null,"response":{"status_code":200,"request_id":"","body":%s}}` + "\n"
		anthropic = `{"request_hash":%q,"custom_id":"a","result":{"type":"succeeded","message":%s}}` + "\n"
	)
	for body, pending := range map[string]int{`{"id":"c","error":{"message":"down"}}`: 1, `"<html>"`: 1, `""`: 1, `{"content":[]}`: 0} {
		for line, input := range map[string]string{openAI: openAILine("a", "x"), anthropic: `{"custom_id":"a","params":{}}`} {
			s := prepare(t, optionsFor(t, input, Prompt{}))
			_ = os.WriteFile(s.Output, fmt.Appendf(nil, line, s.requests()[0].Key, body), 0o600)
			if err := importOutput(s.state, s.input, s.journal, nil); err != nil || s.journal.pending() != pending {
				t.Errorf("output with %s: %d lines are pending, %v", body, s.journal.pending(), err)
			}
		}
		s := prepare(t, optionsFor(t, openAILine("a", "x"), Prompt{}))
		fmt.Fprintf(s.journal.file, openAI, s.requests()[0].Key, body) // Drain appends a node's results in the same form
		if err := s.journal.load(); err != nil || s.journal.pending() != pending {
			t.Errorf("journal with %s: %d lines are pending, %v", body, s.journal.pending(), err)
		}
	}
}

func TestEmptyAnswerIsKeptWithItsReason(t *testing.T) {
	first, next := prepare(t, optionsFor(t, "text\na\n", summarize)), prepare(t, optionsFor(t, "text\na\n", summarize))
	_ = first.journal.add(success(first.requests()[0].Key, []byte(`{"choices":[{"message":{"content":null,"refusal":"No."}}]}`)))
	for _, s := range []*sender{first, next} {
		if err := importOutput(first.state, s.input, s.journal, nil); err != nil || s.journal.pending() != 0 {
			t.Fatalf("%d lines are pending, %v", s.journal.pending(), err)
		}
		got, err := writeOutput(t.Context(), s.state, s.input, s.journal)
		if text, _ := os.ReadFile(s.Output); got.Empty != 1 || got.Failed != 0 || !strings.Contains(string(text), ",empty answer: No.,") {
			t.Errorf("got %+v, %v: %s", got, err, text)
		}
	}
}

func TestALineThatTurnsInvalidInItsBodyFailsAlone(t *testing.T) {
	r, err := parseResult([]byte(`{"id":"i","custom_id":"a","error":null,"response":{"status_code":200,"body":{"choices":["H}}` + "\n"))
	if err != nil || r.CustomID != "a" || r.Response != nil || !strings.Contains(r.Error.Message, "200 response is not valid JSON") {
		t.Errorf("got %+v, %v", r, err)
	}
	if _, err := parseResult([]byte("<html>\n")); err == nil {
		t.Error("a line that is no result was accepted")
	}
}
