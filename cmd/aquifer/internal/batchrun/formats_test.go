package batchrun

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

var summarize = Prompt{API: OpenAI, Model: "m", Template: "Summarize: {text}"}

func openAILine(id, text string) string {
	return fmt.Sprintf(`{"custom_id":%q,"method":"POST","url":"/v1/chat/completions","body":{"model":"m","input":%q}}`+"\n", id, text)
}

func optionsFor(t *testing.T, file string, p Prompt) Options {
	t.Helper()
	return Options{Input: strings.NewReader(file), InputName: "in", Output: filepath.Join(t.TempDir(), "out"), Prompt: p, Note: func(string) {}}
}

// prepare does what Run does before it sends.
func prepare(t *testing.T, o Options) *sender {
	t.Helper()
	s, err := open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.close)
	s.cursor = s.input.cursor()
	return s
}

func (s *sender) requests() (all []request) {
	for c := s.input.cursor(); ; {
		r, err := c.next()
		if err != nil {
			return all
		}
		all = append(all, r)
	}
}

func response(status int, body string) batchwire.Result {
	return batchwire.Result{Response: &batchwire.Response{StatusCode: status, Body: jsontext.Value(body)}}
}

func TestBadInputIsRefusedBeforeAnythingIsSent(t *testing.T) {
	good := openAILine("a", "x")
	const row = `{"text":"a"}` + "\n"
	longRow := `{"text":"a","other":"` + strings.Repeat("a", maxLineBytes) + `"}`
	for _, c := range []struct {
		file   string
		prompt Prompt
		want   string
	}{
		{"\n", Prompt{}, "in has no requests"},
		{"id,text\n1,a\n", Prompt{}, "a CSV file needs --model and --prompt"},
		{good + "\n" + good, Prompt{}, `line 3: custom_id must be unique, got "a" as in line 1`},
		{good + strings.Repeat("{\"a\":\n", 8), Prompt{}, "line 6: invalid JSON at byte 6: unexpected EOF\n  and 3 more"},
		{`{"prompt":"x"}`, Prompt{}, "line 1: a request must have custom_id, url and body (OpenAI), or"},
		{`{"custom_id":7,"params":{}}`, Prompt{}, "custom_id must be a string, got 7"},
		{`{"requests":[{"custom_id":"a","params":{"stream":true}}]}`, Prompt{}, "request 1: params.stream must be false"},
		{good + `{"custom_id":"b","params":{}}`, Prompt{}, "line 2: all requests must have"},
		{good + `{"custom_id":"b","url":"/v1/embeddings","body":{}}`, Prompt{}, "line 2: url must be the batch's endpoint"},
		{`{"custom_id":"b","url":"https://example.com/v1/x","body":{}}`, Prompt{}, "url must be a path"},
		{good + strings.Repeat(" ", maxLineBytes+1), Prompt{}, "line 2: the line must have at most 33554432 bytes"},
		{row + longRow, summarize, "line 2: the line must have at most 33554432 bytes"},
		{longRow, summarize, "line 1: a row must have at most 33554432 bytes"},
		{"id,text\n1,a,b\n2,c\n3\n", summarize, "got 3; put a field that contains ',' in quotes\n  line 4: "},
		{"text\na\n", Prompt{Model: "m", Template: "{{text}}"}, "--prompt must name a column"},
	} {
		o := optionsFor(t, c.file, c.prompt)
		_, err := Run(t.Context(), o) // a nil Connect would panic
		if !errors.As(err, new(InputError)) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.60q: got %v, want %q", c.file, err, c.want)
		}
		if left, _ := os.ReadDir(filepath.Dir(o.Output)); len(left) > 0 {
			t.Errorf("%.60q: the run has left %v", c.file, left)
		}
	}
}

func TestCSVFieldsStayText(t *testing.T) {
	p := Prompt{API: Anthropic, Model: "m", Template: `{id} {Text} {{id}} {"a": {"b": 1}}`, System: "{id}", Body: map[string]jsontext.Value{"top_k": []byte("1")}}
	got := prepare(t, optionsFor(t, "id;text\n007;\"{id} \"\"q\"\" $1\"\n", p)).requests()[0].Body
	want := `{"max_tokens":4096,"messages":[{"role":"user","content":"007 {id} \"q\" $1 {id} {\"a\": {\"b\": 1}}"}],"model":"m","system":"007","top_k":1}`
	if string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestKeysDependOnTheRequestAndItsRepetition(t *testing.T) {
	respelled := `{"body": {"input": "x", "model": "m"}, "url": "/v1/chat/completions", "custom_id": "other"}` + "\n"
	first := prepare(t, optionsFor(t, openAILine("a", "x")+openAILine("b", "x"), Prompt{})).requests()
	second := prepare(t, optionsFor(t, openAILine("a", "y")+respelled, Prompt{})).requests()
	const once, twice = "batch_req_fe809e6061177d047992cb68", "batch_req_c28b9d4a55d5e22417721099"
	got, want := []string{first[0].Key, first[1].Key, second[1].Key}, []string{once, twice, once}
	if fmt.Sprint(got) != fmt.Sprint(want) || second[0].Key == first[0].Key {
		t.Errorf("got %q, want %q as in the outputs of earlier releases", got, want)
	}
}

func TestOutputsHaveTheirFormatAndAreReadBack(t *testing.T) {
	chat := response(200, `{"choices":[{"message":{"content":"=1+1\nb"}}],"usage":{"prompt_tokens":3,"completion_tokens":2}}`)
	timeout := batchwire.Result{Error: &batchwire.ResultError{Code: "timeout", Message: "late"}}
	for name, c := range map[string]struct {
		file    string
		prompt  Prompt
		results [2]batchwire.Result
		want    string // with K for each key
	}{
		"OpenAI": {openAILine("a", "x") + openAILine("b", "y"), Prompt{}, [2]batchwire.Result{response(200, `{"choices":[1.50]}`), timeout},
			`{"id":"K","custom_id":"a","error":null,"response":{"status_code":200,"request_id":"","body":{"choices":[1.50]}}}` + "\n" +
				`{"id":"K","custom_id":"b","error":{"code":"timeout","message":"late"},"response":null}` + "\n"},
		"Anthropic": {`[{"custom_id":"a","params":{}},{"custom_id":"b","params":{}}]`, Prompt{}, [2]batchwire.Result{response(200, `{"content":[]}`), timeout},
			`{"custom_id":"a","result":{"type":"succeeded","message":{"content":[]}},"request_hash":"K"}` + "\n" +
				`{"custom_id":"b","result":{"type":"errored","error":{"type":"error","error":{"type":"api_error","message":"timeout: late"}}},"request_hash":"K"}` + "\n"},
		"CSV": {"answer;text\n007;-5\n@x;é\n1;\n", summarize, [2]batchwire.Result{chat, response(400, `{"error":{"message":"too long"}}`)},
			"\ufeffanswer;text;answer_2;input_tokens_2;output_tokens_2;error_2;request_hash_2\n007;-5;\"'=1+1\nb\";3;2;;K\n" +
				"'@x;é;;;;400: too long;K\n1;;;;;not sent: the row has no text for the prompt;\n"},
	} {
		t.Run(name, func(t *testing.T) {
			s := prepare(t, optionsFor(t, c.file, c.prompt))
			again := prepare(t, optionsFor(t, c.file, c.prompt))
			for i, run := range []*sender{s, again} {
				if err := importOutput(s.state, run.input, run.journal, nil); err != nil || run.journal.pending() != 2-i {
					t.Fatalf("run %d has %d lines to send, %v", i, run.journal.pending(), err)
				}
				want := c.want
				for n, r := range c.results {
					r.CustomID = run.requests()[n].Key
					want = strings.Replace(want, "K", r.CustomID, 1)
					_ = run.journal.add(r)
				}
				summary, err := writeOutput(t.Context(), run.state, run.input, run.journal)
				if got, _ := os.ReadFile(run.Output); string(got) != want || summary.Failed != 1 || err != nil {
					t.Errorf("run %d: got %+v, %v\n%s\nwant\n%s", i, summary, err, got, want)
				}
			}
		})
	}
}

func TestAnotherFileIsNotOverwritten(t *testing.T) {
	o := optionsFor(t, openAILine("a", "x"), Prompt{})
	_ = os.WriteFile(o.Output, []byte(openAILine("a", "x")), 0o600)
	if _, err := Run(t.Context(), o); !errors.As(err, new(InputError)) || !strings.Contains(err.Error(), "line 1 is not a result") {
		t.Errorf("got %v", err)
	}
}

func TestJournalIgnoresACutLineAndEarlierFailures(t *testing.T) {
	s := prepare(t, optionsFor(t, openAILine("a", "x")+openAILine("b", "y")+openAILine("c", "z"), Prompt{}))
	r := s.requests()
	fmt.Fprintf(s.journal.file, `{"custom_id":%q,"response":{"status_code":500,"body":1}}`+"\n"+
		`{"custom_id":%q,"response":{"status_code":200,"body":{"choices":[2]}}}`+"\n"+`{"custom_id":%q,"respo`, r[0].Key, r[1].Key, r[2].Key)
	err := errors.Join(s.journal.load(), s.journal.add(success(r[2].Key, []byte(`{"choices":[3]}`))))
	last, _ := s.journal.get(r[2].Key)
	if err != nil || s.journal.pending() != 1 || !s.journal.lacks(r[0].Key) || string(last.Response.Body) != `{"choices":[3]}` {
		t.Errorf("got %d pending lines, %+v, %v", s.journal.pending(), last, err)
	}
}

func TestLongInputIsSplitByLinesAndBytes(t *testing.T) {
	var file string
	for i := range 5 {
		file += openAILine(fmt.Sprint(i), "x")
	}
	size := int64(len(openAILine(key{}.String(), "x")))
	for _, c := range []struct {
		lines int
		bytes int64
		want  string
	}{{3, 9 * size, "[3 2]"}, {9, 2 * size, "[2 2 1]"}, {9, 2*size - 1, "[1 1 1 1 1]"}} {
		var got []int
		for s := prepare(t, optionsFor(t, file, Prompt{})); s.cursor != nil; {
			var part bytes.Buffer
			if _, err := s.writePart(&part, s.allowance(), c.lines, c.bytes); err != nil {
				t.Fatal(err)
			}
			got = append(got, strings.Count(part.String(), "\n"))
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("with %d lines and %d bytes: got %v, want %s", c.lines, c.bytes, got, c.want)
		}
	}
}
