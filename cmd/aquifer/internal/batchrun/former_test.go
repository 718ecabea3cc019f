package batchrun

import (
	"encoding/json/v2"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strings"
	"testing"
)

// A CSV input with the stored numbers makes the requests that an earlier release made of a workbook.

func TestAHigherLimitKeepsTheAnswersOfUnformattedRows(t *testing.T) {
	w := newWorkspace(t, "out.csv")
	w.limitTokens(4)
	w.run("text\n1.5\n100.5\n", "1.5 100.5")
	input := formattedWorkbook("0.00", 1.5, 100.5)
	w.limitTokens(8)
	w.run(input, "100.50")
	w.edit(func(l []string) { l[1] = strings.Replace(l[1], ",1.5,", ",fixed,", 1) })
	w.limitTokens(16)
	w.run(input, "")
	w.expect("answer", "fixed 100.50")
}

func TestAnotherPromptKeepsTheUsersColumnOfUnformattedRows(t *testing.T) {
	w := newWorkspace(t, "out.csv")
	w.run("text\n1.5\n2.5\n", "1.5 2.5")
	w.edit(func(l []string) { l[0], l[1], l[2] = l[0]+",mine", l[1]+",a", l[2]+",b" })
	w.Prompt.Template = "x{text}"
	w.run(formattedWorkbook("0.00", 1.5, 2.5), "x1.50 x2.50")
	w.expect("mine", "a b")
}

// crash ends a run whose results are only at its node. That node accepts no more batches.
func (w *workspace) crash(input string) {
	w.Input = strings.NewReader(input)
	s, err := open(w.t.Context(), w.Options)
	if err != nil {
		w.t.Fatal(err)
	}
	defer s.close()
	tag, _ := s.state.tag()
	result, _ := json.Marshal(success(s.requests()[0].Key, completionOf("paid", "stop", "1", "1")))
	responses := map[string]string{
		"batches": `{"data": [{"id": "b", "status": "completed", "metadata": {"` + tagName + `": "` + tag + `"}}]}`,
		"results": string(result) + "\n",
		"files":   "{}",
	}
	node := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		name := path.Base(r.URL.Path)
		if r.Method == http.MethodPost && name == "files" {
			http.Error(rw, "the row is paid for", http.StatusBadRequest)
			return
		}
		_, _ = io.WriteString(rw, responses[name])
	}))
	w.t.Cleanup(node.Close)
	w.Connect = func(API, string, *os.File) (*Client, error) {
		return &Client{BaseURL: node.URL, Header: http.Header{}, Transport: node.Client().Transport, Tag: tag}, nil
	}
}

func TestResultsLeftAtANodeServeEquivalentRequests(t *testing.T) {
	for name, input := range map[string]string{"same rows": "text\n1.5\n", "formatted rows": formattedWorkbook("0.00", 1.5)} {
		t.Run(name, func(t *testing.T) {
			w := newWorkspace(t, "out.csv")
			w.limitTokens(4)
			w.crash("text\n1.5\n")
			w.limitTokens(8)
			w.Input = strings.NewReader(input)
			if summary, err := Run(t.Context(), w.Options); err != nil || summary.Reused != 1 {
				t.Fatalf("got %+v, %v", summary, err)
			}
			w.expect("answer", "paid")
		})
	}
}
