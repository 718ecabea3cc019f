package batchrun

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/xuri/excelize/v2"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
)

func readTable(t *testing.T, path string) (rows []record) {
	t.Helper()
	text, _ := os.ReadFile(path)
	table, err := openTable(bufio.NewReader(strings.NewReader(string(text))), textfile.Encoding{}, []string{answerColumn}, maxResultBytes)
	for err == nil {
		var row []cell
		if row, _, err = table.next(); err == nil {
			rows = append(rows, recordOf(table.columns(), row))
		}
	}
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	return rows
}

func workbookOf(rows ...[]any) string {
	book := excelize.NewFile()
	_, _ = book.NewSheet("Data")
	for i, row := range rows {
		_ = book.SetSheetRow("Data", fmt.Sprint("A", i+1), &row)
	}
	file, _ := book.WriteToBuffer()
	return file.String()
}

func TestEveryTableGivesEveryOutput(t *testing.T) {
	for name, input := range map[string]string{
		"CSV":      "id,text\n1,a\n2,=b\n",
		"lines":    `{"id":1,"text":"a"}` + "\n\n" + `{"text":"=b","id":2}`,
		"array":    `[{"id":1,"Text":"a"},{"id":2,"Text":"=b"}]`,
		"columns":  `{"id":{"0":1,"1":2},"text":{"0":"a","1":"=b"}}`,
		"wrapped":  `{"schema":{},"data":[{"id":1,"text":"a"},{"id":2,"text":"=b"}]}`,
		"workbook": workbookOf([]any{"Text"}, nil, []any{"id", "text"}, []any{1, "a"}, nil, []any{2, "=b"}),
	} {
		for output, start := range map[string]string{"o.csv": "\ufeffid,", "o.jsonl": `{"id":1,`, "o.json": "[\n{", "o.xlsx": "PK"} {
			t.Run(name+" to "+output, func(t *testing.T) {
				w := newWorkspace(t, output)
				w.run(input, "a =b")
				mismatch := name == "CSV" && strings.Contains(output, "json")
				if mismatch {
					start = "\ufeffid,"
				}
				text, _ := os.ReadFile(w.Output)
				if !strings.HasPrefix(string(text), start) || strings.Contains(fmt.Sprint(w.notes), "despite") != mismatch {
					t.Errorf("got %.40q and %q", text, w.notes)
				}
				w.removeJournal()
				w.run(input, "")
				w.expect("id answer output_tokens", "1/A/1 2/=B/2")
				if w.summary.Copies != nil {
					t.Errorf("an equal output was copied: %q", w.summary.Copies)
				}
			})
		}
	}
}

func TestWorkbookCellsKeepTheirMeaning(t *testing.T) {
	w := newWorkspace(t, "out.jsonl")
	w.Prompt.Template = "{a}|{b}|{c}|{d}|{e}"
	day := time.Date(2024, 2, 3, 0, 0, 0, 0, time.UTC)
	w.run(workbookOf([]any{"a", "b", "c", "d", "e"}, []any{"12", 123456789012345, 0.1, true, day}), "12|123456789012345|0.1|true|2024-02-03")
	if text, _ := os.ReadFile(w.Output); !strings.HasPrefix(string(text), `{"a":"12","b":123456789012345,"c":0.1,"d":true,`) {
		t.Errorf("got %s", text)
	}
}

func TestRowsBecomeRequests(t *testing.T) {
	const conversation = `{"messages":[{"role":"system","content":"s"},{"role":"user","content":"a"}]}`
	plain := Prompt{API: OpenAI, Model: "m"}
	for _, c := range []struct {
		file   string
		prompt Prompt
		want   string
	}{
		{`{"id":1,"prompt":"a {id}"}`, plain, `openai {"messages":[{"role":"user","content":"a {id}"}],"model":"m"}`},
		{"Prompt\n[1] a\n", plain, `openai {"messages":[{"role":"user","content":"[1] a"}],"model":"m"}`},
		{conversation, plain, "openai " + conversation[:len(conversation)-1] + `,"model":"m"}`},
		{
			conversation, Prompt{API: Anthropic, Model: "m"},
			`anthropic {"max_tokens":4096,"messages":[{"role":"user","content":"a"}],"model":"m","system":"s"}`,
		},
		{`{"text":{"a": [1.50]}}`, summarize, `openai {"messages":[{"role":"user","content":"Summarize: {\"a\":[1.50]}"}],"model":"m"}`},
		{`{"custom_id":"a","url":"/chat/completions","body":{"model":"d"}}`, Prompt{}, `azure {"model":"d"}`},
		{`{"custom_id":"a","url":"/openai/deployments/d/chat/completions?api-version=2024-10-21","body":{}}`, Prompt{}, `azure {"model":"d"}`},
	} {
		s := prepare(t, optionsFor(t, c.file, c.prompt))
		if got := fmt.Sprintf("%s %s", s.input.api, s.requests()[0].Body); got != c.want || !strings.HasPrefix(s.input.endpoint, "/v1/") {
			t.Errorf("%s: got %s at %s", c.file, got, s.input.endpoint)
		}
	}
}

func TestBadTablesAreRefused(t *testing.T) {
	plain := Prompt{API: OpenAI, Model: "m"}
	for _, c := range []struct {
		file, output string
		prompt       Prompt
		want         string
	}{
		{`{"text":"a"}` + "\n" + `{"txet":"b"}`, "o", summarize, `line 2: the row must have the field "text", got the fields ["txet"]`},
		{`{"text":"a"} {"text":"b"}`, "o", summarize, "line 1: the object must end its line"},
		{"# prompts\n" + `{"text":"a"}`, "o", summarize, `must start with its first row, got "# prompts"`},
		{`["a"]`, "o", summarize, "row 1: a row must be a JSON object"},
		{`{"question":"a"}`, "o", plain, `must have prompt or messages, got the fields ["question"]`},
		{`{"messages":["a"]}`, "o", plain, "messages must be an array of objects with a role"},
		{openAILine("a", "x"), "o", plain, "a whole request takes no --model"},
		{"PAR1\x15\x04", "o", summarize, "got Parquet"},
		{"text\na\n", "o.parquet", summarize, "got the Parquet file"},
		{"PK\x03\x04", "o", summarize, "a damaged ZIP archive"},
		{workbookOf([]any{"id"}), "o", summarize, `a sheet must have the columns ["text"], got ["id"]`},
		{workbookOf([]any{"id"}), "o", Prompt{}, "a workbook needs --model"},
	} {
		o := optionsFor(t, c.file, c.prompt)
		o.Output = filepath.Join(t.TempDir(), c.output)
		if _, err := Run(t.Context(), o); !errors.As(err, new(InputError)) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.60q: got %v, want %q", c.file, err, c.want)
		}
	}
}

func TestStrayQuotesThatMergeRowsGetAWarning(t *testing.T) {
	for file, want := range map[string]bool{
		"id,text\n1,\"5 nails\n2,b\n3,a 7\"\n":  true,
		"text\n\"5 nails\nb\na 7\"\n":           true,
		"id,text\n1,\"Dear Ann,\nthank you\"\n": false,
		"text\n\"One.\n\nTwo.\"\n":              false,
	} {
		o, warned := optionsFor(t, file, summarize), false
		o.Note = func(text string) { warned = strings.Contains(text, "stray quote on line 2") }
		if prepare(t, o); warned != want {
			t.Errorf("%q: warned is %t", file, warned)
		}
	}
}

func TestSchemaIsSentInItsOrderAndFillsColumns(t *testing.T) {
	schema, err := ParseSchema([]byte(`{"properties":{"Z":{"type":"integer"},"TEXT":{"properties":{"B":{}},"required":["B"]}},"required":["Z","TEXT"]}`))
	if err != nil {
		t.Fatal(err)
	}
	const closed = `,"type":"object","additionalProperties":false}`
	const sent = `"schema":{"properties":{"Z":{"type":"integer"},"TEXT":{"properties":{"B":{}},"required":["B"]` + closed +
		`},"required":["Z","TEXT"]` + closed
	for api, want := range map[API]string{OpenAI: sent + `,"strict":true}`, Anthropic: `"output_config":{"format":{` + sent} {
		body := prepare(t, optionsFor(t, "text\na\n", Prompt{API: api, Model: "m", Template: "{text}", Schema: schema})).requests()[0].Body
		if !strings.Contains(string(body), want) {
			t.Errorf("got %s", body)
		}
	}
	w := newWorkspace(t, "out.csv")
	w.Prompt.Schema = schema
	w.run(`[{"text":{"z":1,"text":{"b":2}}},{"text":{"z":"x"}},{"text":"no"}]`, `{"z":1,"text":{"b":2}} {"z":"x"} no`)
	w.expect("Z answer_TEXT", `1/{"B":2} X/ /`)
	if note := readTable(t, w.Output)[1][errorColumn].text(); w.summary.Mismatched != 2 || !strings.Contains(note, "want integer") {
		t.Errorf("got %+v and %q", w.summary, note)
	}
	for _, bad := range []string{`{"label":"string"}`, `{"properties":{"a":{"type":"text"}}}`, `{"properties":{"a":{"$ref":"b.json"}}}`, "a"} {
		if _, err := ParseSchema([]byte(bad)); err == nil {
			t.Errorf("%s was accepted", bad)
		}
	}
}

func TestSchemaFollowsTheRulesOfEachProvider(t *testing.T) {
	const reference = `{"anyOf":[{"$ref":"#/$defs/d"}],"description":"D"}`
	for _, c := range []struct{ given, openAI, anthropic string }{
		{`{"type":"string","maxLength":4}`, "", `{"type":"string","description":"{maxLength: 4}"}`},
		{`{"description":"D","minimum":1,"maximum":5}`, "", `{"description":"D\n{minimum: 1}\n{maximum: 5}"}`},
		{`{"items":{"format":"date"},"minItems":2}`, "", `{"items":{"format":"date"},"description":"{minItems: 2}"}`},
		{`{"oneOf":[{"pattern":"a"}]}`, "", `{"anyOf":[{"description":"{pattern: \"a\"}"}]}`},
		{`{"$ref":"#/$defs/d","description":"D"}`, reference, reference},
		{`{"type":"null","default":null}`, `{"type":"null"}`, `{"type":"null"}`},
	} {
		s, err := ParseSchema([]byte(`{"$defs":{"d":{"type":"string"}},"properties":{"maximum":` + c.given + `},"required":["maximum"]}`))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(s.openAI), cmp.Or(c.openAI, c.given)) || !strings.Contains(string(s.anthropic), c.anthropic) {
			t.Errorf("%s: OpenAI gets %s, and Anthropic %s", c.given, s.openAI, s.anthropic)
		}
	}
}

func TestTheRangeOfASheetIncludesTheAnswers(t *testing.T) {
	for _, input := range []string{"text\na\nb\n", workbookOf([]any{"text"}, []any{"a"}, []any{"b"})} {
		w := newWorkspace(t, "out.xlsx")
		w.run(input, "a b")
		book, err := excelize.OpenFile(w.Output)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := book.GetSheetDimension(book.GetSheetName(book.SheetCount - 1)); got != "A1:F3" {
			t.Errorf("got the range %s", got)
		}
	}
}

func TestColumnsWithAnIndexOfTextAreNotSentAsOneRow(t *testing.T) {
	const object = `{"text":{"x":"a","y":"b"}}` + "\n"
	prompt := Prompt{API: OpenAI, Model: "m", Template: "{text}"}
	if _, err := DryRun(t.Context(), optionsFor(t, object, prompt)); err == nil || !strings.Contains(err.Error(), "records") {
		t.Errorf("one object: got %v", err)
	}
	if p, err := DryRun(t.Context(), optionsFor(t, object+object, prompt)); err != nil || p.Lines != 2 {
		t.Errorf("two lines: got %+v, %v", p, err)
	}
}

func TestNaNIsAnEmptyField(t *testing.T) {
	const first, second = `{"text": "NaN", "n": NaN}`, `{"text": NaN, "n": 1}`
	for _, input := range []string{first + "\n" + second, "[" + first + "," + second + "]"} {
		w := newWorkspace(t, "out.jsonl")
		w.run(input, "NaN")
		w.expect("text n", "NaN/ /1")
	}
}
