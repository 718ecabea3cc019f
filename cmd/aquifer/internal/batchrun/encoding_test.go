package batchrun

import (
	"os"
	"strings"
	"testing"
)

func TestInputThatIsNotUTF8IsRejectedWithItsLine(t *testing.T) {
	const request = `{"custom_id":"a","params":{"model":"m","max_tokens":1,"messages":["caf` + "\xe9" + `"]}}`
	for name, c := range map[string]struct{ file, line string }{
		"prompt":        {"text\na\ncaf\xe9\n", "3"},
		"unused column": {"text,name\na,Jos\xe9\n", "2"},
		"header":        {"text,Gr\xf6\xdfe\na,1\n", "1"},
		"late row":      {"text\n" + strings.Repeat(strings.Repeat("a", 999)+"\n", 300) + "caf\xe9", "302"},
		"JSON lines":    {"{\"text\":\"a\"}\n{\"text\":\"caf\xe9\"}\n", "2"},
		"JSON array":    {"[\n {\n  \"text\": \"caf\xe9\"\n }\n]", "3"},
		"requests":      {"\n" + request, "2"},
	} {
		w := newWorkspace(t, "out.csv")
		w.Input = strings.NewReader(c.file)
		if name == "requests" {
			w.Prompt = Prompt{}
		}
		_, err := open(t.Context(), w.Options)
		want := "in: line " + c.line + " has bytes that are not UTF-8; save the file as UTF-8, or name its code page with --encoding"
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

func TestNamedCodePageMakesTheRequestsOfAUTF8File(t *testing.T) {
	w := newWorkspace(t, "out.csv")
	w.run("text,name\ncafé,José\n\ufffd,b\n", "café \ufffd")
	if err := w.Encoding.UnmarshalText([]byte("windows-1252")); err != nil {
		t.Fatal(err)
	}
	w.run("text,name\ncaf\xe9,Jos\xe9\n", "")
	w.expect("name answer", "José/CAFÉ")
}

func TestOutputSavedInACodePageIsKeptAndCostsNothing(t *testing.T) {
	w := newWorkspace(t, "out.csv")
	w.run("text\na\n", "a")
	written, _ := os.ReadFile(w.Output)
	edited := strings.Replace(strings.TrimPrefix(string(written), "\ufeff"), ",A,", ",caf\xe9,", 1)
	if err := os.WriteFile(w.Output, []byte(edited), 0o600); err != nil {
		t.Fatal(err)
	}
	w.run("text\na\n", "")
	w.expect("answer", "A")
	if !strings.Contains(strings.Join(w.notes, "\n"), "line 2 has bytes that are not UTF-8") || len(w.summary.Copies) != 1 {
		t.Errorf("got the notes %q and the copies %q, want the cause and one copy", w.notes, w.summary.Copies)
	}
}
