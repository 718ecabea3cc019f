package batchrun

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"
)

// workspace runs batches against one output. Its model answers in upper case, and uses a token for each byte.
type workspace struct {
	t *testing.T
	Options
	notes   []string
	summary Summary
}

func newWorkspace(t *testing.T, output string) *workspace {
	w := &workspace{t: t}
	w.Options = Options{
		InputName: "in", Output: filepath.Join(t.TempDir(), output), Prompt: Prompt{API: OpenAI, Model: "m", Template: "{text}"},
		Note: func(text string) { w.notes = append(w.notes, text) },
	}
	return w
}

// run checks which prompts a run pays for.
func (w *workspace) run(input, wantPaid string) {
	w.t.Helper()
	w.Input, w.notes = strings.NewReader(input), nil
	s, err := open(w.t.Context(), w.Options)
	if err != nil {
		w.t.Fatal(err)
	}
	defer s.close()
	var paid []string
	for _, r := range s.requests() {
		if !s.journal.lacks(r.Key) {
			continue
		}
		var body struct {
			Messages  []message `json:"messages"`
			MaxTokens int       `json:"max_tokens"`
		}
		_ = json.Unmarshal(r.Body, &body)
		prompt := body.Messages[len(body.Messages)-1].Content
		answer, reason := strings.ToUpper(prompt), "stop"
		if body.MaxTokens > 0 && len(answer) > body.MaxTokens {
			answer, reason = answer[:body.MaxTokens], lengthReason
		}
		paid = append(paid, prompt)
		_ = s.journal.add(success(r.Key, completionOf(answer, reason, "1", fmt.Sprint(len(answer)))))
	}
	if w.summary, err = writeOutput(w.t.Context(), s.state, s.input, s.journal); err != nil || strings.Join(paid, " ") != wantPaid {
		w.t.Fatalf("paid for %q, want %q; %v", paid, wantPaid, err)
	}
}

// expect checks some columns of the output, with a slash between a row's cells.
func (w *workspace) expect(columns, want string) {
	w.t.Helper()
	var got []string
	for _, r := range readTable(w.t, w.Output) {
		var cells []string
		for name := range strings.FieldsSeq(columns) {
			cells = append(cells, r[name].text())
		}
		got = append(got, strings.Join(cells, "/"))
	}
	if strings.Join(got, " ") != want {
		w.t.Fatalf("%s: got %q, want %q", columns, got, want)
	}
}

// edit changes the lines of the output.
func (w *workspace) edit(change func(lines []string)) {
	text, _ := os.ReadFile(w.Output)
	lines := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	change(lines)
	_ = os.WriteFile(w.Output, []byte(strings.Join(lines, "\n")+"\n"), 0o600)
}

func (w *workspace) removeJournal() { _ = os.RemoveAll(w.summary.Journal) }

func (w *workspace) limitTokens(n int) {
	w.Prompt.Body = map[string]jsontext.Value{"max_tokens": fmt.Append(nil, n)}
}

func TestNoRerunPaysTwiceUnlessItIsFresh(t *testing.T) {
	w := newWorkspace(t, "out.csv")
	const all = "text\na\nb\na\n"
	w.run(all, "a b a")
	w.run("text\na\n", "")
	if w.summary.Spare != 2 || w.summary.Copies != nil {
		t.Errorf("got %+v", w.summary)
	}
	w.Prompt.Template = "x{text}"
	w.run(all, "xa xb xa")
	w.Prompt.Template = "{text}"
	w.run(all, "")
	w.expect("answer", "A B A")
	_ = os.Rename(w.Output, w.Output+".sent")
	w.run(all+"c\n", "c")
	if w.expect("answer", "A B A C"); len(w.notes) != 1 || !strings.Contains(w.notes[0], "reuses 3; to pay for new ones, add --fresh") {
		t.Errorf("got the notes %q", w.notes)
	}
	w.Fresh = true
	w.run(all, "a b a")
}

func TestInterruptedFreshRunDoesNotReturnToTheOldAnswers(t *testing.T) {
	w := newWorkspace(t, "out.csv")
	w.run("text\na\n", "a")
	w.Input, w.Fresh = strings.NewReader("text\na\n"), true
	s, err := open(t.Context(), w.Options)
	if err != nil {
		t.Fatal(err)
	}
	s.close()
	w.Fresh = false
	w.run("text\na\n", "a")
	if kept, _ := filepath.Glob(filepath.Join(w.summary.Journal, "discarded-*.csv")); len(kept) != 1 {
		t.Errorf("the earlier output is kept as %q", kept)
	}
}

func TestLimitSendsTheFirstLinesAndKeepsTheOthers(t *testing.T) {
	w := newWorkspace(t, "out.csv")
	const all = "text\na\nb\nc\nc\na\n"
	w.Limit = 2
	w.run(all, "a b")
	w.expect("answer", "A B")
	w.Limit = 0
	w.run(all, "c c a")
	w.Limit = 1
	w.run(all, "")
	w.expect("answer", "A B C C A")
}

func TestEditsSurviveASortATrialAndAnotherPrompt(t *testing.T) {
	w := newWorkspace(t, "out.csv")
	const all = "id,text\n007,a\n2,b\n2,b\n"
	w.run(all, "a b b")
	w.edit(func(l []string) {
		l[0], l[1], l[2], l[3] = l[0]+",mine", l[3]+",third", l[2]+",=second", strings.Replace(l[1], "007,a,A", "7,a,fixed", 1)+",first"
	})
	edited, _ := os.ReadFile(w.Output)
	w.run("id,text\n007,a\n2,b\n2,b\n3,c\n", "c")
	w.expect("answer mine", "fixed/first B/=second B/third C/")
	_, path, _ := strings.Cut(fmt.Sprint(w.summary.Copies), "kept as ")
	if kept, _ := os.ReadFile(strings.TrimSuffix(path, "]")); string(kept) != string(edited) {
		t.Errorf("got the copy %q in %q", kept, w.summary.Copies)
	}
	w.run("id,text\n2,b\n", "")
	w.Prompt.Template = "x{text}"
	w.run(all, "xa xb xb")
	w.expect("answer mine", "XA/first XB/=second XB/third")
	w.Prompt.Template = "{text}"
	w.run("text\na\n", "")
	w.expect("id answer mine", "/fixed/first")
}

func TestATrialOnAWorkbookKeepsTheEditsOfItsOtherRows(t *testing.T) {
	w := newWorkspace(t, "out.xlsx")
	all := workbookOf([]any{"text"}, []any{"a"}, []any{"b"})
	w.run(all, "a b")
	book, err := excelize.OpenFile(w.Output)
	if err != nil {
		t.Fatal(err)
	}
	_ = book.SetSheetCol("Data", "G1", &[]string{"mine", "first", "second"})
	_ = book.Save()
	w.Prompt.Template, w.Limit = "x{text}", 1
	w.run(all, "xa")
	w.Limit = 0
	w.run(all, "xb")
	w.expect("answer mine", "XA/first XB/second")
}

func TestAFieldThatTheUserAddsToJSONLinesStays(t *testing.T) {
	w := newWorkspace(t, "out.jsonl")
	const all = `{"text":"a"}` + "\n" + `{"text":"b"}`
	w.run(all, "a b")
	w.edit(func(l []string) { l[1] = `{"score": 5, ` + l[1][1:] })
	w.run(`{"text":"a"}`, "")
	w.run(all, "")
	w.expect("answer score", "A/ B/5")
}

func TestAHigherLimitPaysOnlyForTheAnswersThatWereCutOff(t *testing.T) {
	for name, between := range map[string]func(*workspace){
		"with the journal": func(*workspace) {},
		"without it":       (*workspace).removeJournal,
		"without the marks, as v0.4.0 wrote it": func(w *workspace) {
			w.removeJournal()
			w.edit(func(l []string) { l[2] = strings.Replace(l[2], cutOffNote, "", 1) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorkspace(t, "out.csv")
			const all = "text\na\nlonger\na\n"
			w.limitTokens(3)
			w.run(all, "a longer a")
			w.expect("answer error", "A/ LON/"+cutOffNote+" A/")
			between(w)
			w.run(all, "")
			w.limitTokens(4)
			w.run(all, "longer")
			w.Prompt.Body = nil
			w.run(all, "longer")
			w.expect("answer error", "A/ LONGER/ A/")
			w.limitTokens(5)
			w.run(all, "longer")
		})
	}
}

func TestTheApostropheOfAnOutputIsNotSent(t *testing.T) {
	const output = "text,request_hash\n'- a,\n'b,\n"
	newWorkspace(t, "out.csv").run(output, "- a 'b")
	w := newWorkspace(t, "out.csv")
	w.run("text,other\n'- a,\n", "'- a") // as v0.4.0 has sent the output
	_ = os.Truncate(filepath.Join(w.summary.Journal, writtenFile), 0)
	_ = os.Remove(w.Output)
	w.run(output, "'b")
}

func TestDryRunChangesNothing(t *testing.T) {
	w := newWorkspace(t, "out.csv")
	w.limitTokens(9)
	w.run("text\na\n", "a")
	written, _ := os.ReadFile(w.Output)
	for reused := 1; reused >= 0; reused-- {
		w.Input = strings.NewReader("text\na\nb\nc\n")
		p, err := DryRun(t.Context(), w.Options)
		if err != nil || p.Lines != 3-reused || p.Reused != reused || p.OutputTokens != int64(9*p.Lines) || p.InputTokens == 0 {
			t.Errorf("got %+v, %v", p, err)
		}
		w.Fresh = true
	}
	w.Fresh = false
	_ = os.WriteFile(w.Output, written[:bytes.IndexByte(written, '\n')+1], 0o600)
	w.run("text\na\n", "")
}

func TestAnUnreadableOutputIsCopiedAndWrittenAgain(t *testing.T) {
	w := newWorkspace(t, "out.csv")
	w.run("text\na\n", "a")
	w.edit(func(l []string) { l[0] = strings.Replace(l[0], answerColumn, "summary", 1) })
	w.run("text\na\nb\n", "b")
	w.expect("answer", "A B")
	w.run("text,error\na,x\n", "") // the result's columns get other names
	if copies, _ := filepath.Glob(filepath.Join(w.summary.Journal, "edited-*")); len(copies) != 2 || len(w.notes) != 1 {
		t.Errorf("got the copies %q and the notes %q", copies, w.notes)
	}
}

func TestTheUsersColumnStaysWhenThePromptUsesANewColumn(t *testing.T) {
	w := newWorkspace(t, "out.csv")
	w.run("id,text\n1,a\n2,b\n", "a b")
	w.edit(func(l []string) { l[0], l[1], l[2] = l[0]+",mine", l[1]+",first", l[2]+",second" })
	w.Prompt.Template = "{more}{text}"
	w.run("id,more,text\n2,y,b\n1,x,a\n", "yb xa")
	w.expect("answer mine", "YB/second XA/first")
	w.Prompt.Template = "{other}"
	w.run("id,other\n1,c\n", "c")
	w.expect("answer mine", "C/")
}
