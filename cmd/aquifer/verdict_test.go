//go:build unix

package main

import (
	"encoding/csv"
	"encoding/json/v2"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/client"
)

const jsonType, eventsType = "application/json", "text/event-stream"

var longAnswer = strings.Repeat("word ", 20_000)

// verdictBodies lists the 200 of each model. failure is a part of the message that a batch must keep, or "" for a success.
var verdictBodies = map[string]struct{ kind, body, failure string }{
	"id-and-error":  {jsonType, `{"id":"c","error":{"code":502,"message":"upstream is down"}}`, "upstream is down"},
	"in-choice":     {jsonType, `{"choices":[{"message":{"content":"H"},"error":{"message":"host left"}}]}`, "host left"},
	"finish-reason": {jsonType, `{"choices":[{"message":{"content":"H"},"finish_reason":"error"}]}`, "finish_reason"},
	"after-long":    {jsonType, `{"choices":[{"message":{"content":"` + longAnswer + `"},"error":{"message":"late"}}]}`, "late"},
	"no-choices":    {jsonType, `{"id":"c","choices":[]}`, "no result"},
	"half":          {jsonType, `{"choices":[{"message":{"content":"H`, "broke off"},
	"html":          {"text/html", "<html><title>Sign in</title></html>", "Sign in"},
	"text":          {"text/plain", "no healthy upstream", "no healthy upstream"},
	"empty":         {jsonType, "", "empty"},
	"stream-error":  {eventsType, `data: {"choices":[{"text":"H"}]}` + "\n\n" + `data: {"error":"worker died"}` + "\n\n", "worker died"},
	"stream-broken": {eventsType, `data: {"choices":[{"text":"H"}]}` + "\n\n", "broke off"},
	"null-error":    {jsonType, `{"error":null,"choices":[{"message":{"content":"Hi"},"finish_reason":"stop"}]}`, ""},
	"about-errors":  {jsonType, `{"choices":[{"message":{"content":"{\"error\": \"x\"}"}}]}`, ""},
	"long":          {jsonType, `{"choices":[{"message":{"content":"` + longAnswer + `"}}]}`, ""},
	"filtered":      {jsonType, `{"choices":[{"message":{"content":null},"finish_reason":"content_filter"}]}`, ""},
}

// verdictWorld is a runWorld whose provider responds with the verdictBodies entry that the prompt names.
type verdictWorld struct {
	*runWorld
	all, failing []string // sorted names

	mu   sync.Mutex
	sent []string
}

func newVerdictWorld(t *testing.T) *verdictWorld {
	w := &verdictWorld{runWorld: newRunWorld(t), all: slices.Sorted(maps.Keys(verdictBodies))}
	w.failing = slices.DeleteFunc(slices.Clone(w.all), func(name string) bool { return verdictBodies[name].failure == "" })
	server := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		var request struct {
			Messages []map[string]string `json:"messages"`
		}
		if json.UnmarshalRead(r.Body, &request) != nil {
			http.NotFound(out, r)
			return
		}
		name := request.Messages[0]["content"]
		w.mu.Lock()
		w.sent = append(w.sent, name)
		w.mu.Unlock()
		out.Header().Set("Content-Type", verdictBodies[name].kind)
		fmt.Fprint(out, verdictBodies[name].body)
	}))
	t.Cleanup(server.Close)
	w.url, w.env = server.URL, append(w.env, "OPENAI_BASE_URL="+server.URL+"/v1", "ANTHROPIC_BASE_URL="+server.URL)
	return w
}

func verdictRequest(name string) string {
	return fmt.Sprintf(`{"model":%[1]q,"messages":[{"role":"user","content":%[1]q}]}`, name)
}

// post sends a request and returns the response's body.
func (w *verdictWorld) post(url, kind, body string) string {
	w.t.Helper()
	r, _ := http.NewRequestWithContext(w.t.Context(), http.MethodPost, url, strings.NewReader(body))
	r.Header.Set("Content-Type", kind)
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		w.t.Fatal(err)
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		w.t.Fatalf("got %d %s, %v", resp.StatusCode, got, err)
	}
	return string(got)
}

func (w *verdictWorld) callAll(base string) {
	w.t.Helper()
	for _, name := range w.all {
		if got := w.post(base+"/chat/completions", jsonType, verdictRequest(name)); got != verdictBodies[name].body {
			w.t.Errorf("%s: the client got %.100q", name, got)
		}
	}
}

// expectSent checks the requests that have reached the provider since the last check.
func (w *verdictWorld) expectSent(want []string) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.Sort(w.sent); !slices.Equal(w.sent, want) {
		w.t.Errorf("sent %v, want %v", w.sent, want)
	}
	w.sent = nil
}

// lines formats each name and its request.
func (w *verdictWorld) lines(format string) (file string) {
	for _, name := range w.all {
		file += fmt.Sprintf(format, name, verdictRequest(name)) + "\n"
	}
	return file
}

func (w *verdictWorld) startNode() *restartableNode {
	node := newRestartableNode(w.t, w.t.TempDir(), fmt.Sprintf("routes: {llm: {url: %q, batches: local}}", w.url))
	node.begin()
	return node
}

func (w *verdictWorld) getJSON(url string, into any) {
	w.t.Helper()
	r, _ := http.NewRequestWithContext(w.t.Context(), http.MethodGet, url, http.NoBody)
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		w.t.Fatal(err)
	}
	defer resp.Body.Close()
	if err := json.UnmarshalRead(resp.Body, into); err != nil {
		w.t.Fatal(err)
	}
}

const openAIBatchLine = `{"custom_id":%q,"method":"POST","url":"/v1/chat/completions","body":%s}`

func TestVerdictOfARoute(t *testing.T) {
	w := newVerdictWorld(t)
	node := w.startNode()
	w.callAll(node.url + "/via/llm/v1")
	var failed []string
	eventually(t, patience, func() string { return fmt.Sprintf("%v have failed, want %v", failed, w.failing) }, func() bool {
		var list struct {
			Routes []client.Route `json:"routes"`
		}
		w.getJSON(node.url+"/routes", &list)
		failed = nil
		for _, k := range list.Routes[0].Keys {
			if k.Failed > 0 {
				failed = append(failed, k.Model)
			}
		}
		slices.Sort(failed)
		return slices.Equal(failed, w.failing)
	})
}

func TestVerdictOfTheBatchAPI(t *testing.T) {
	w := newVerdictWorld(t)
	base := w.startNode().url + "/via/llm/v1"
	const form = "--b\r\nContent-Disposition: form-data; name=\"purpose\"\r\n\r\nbatch\r\n" +
		"--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"in\"\r\n\r\n%s\r\n--b--\r\n"
	var file batchwire.File
	var b batchwire.Batch
	_ = json.Unmarshal([]byte(w.post(base+"/files", "multipart/form-data; boundary=b", fmt.Sprintf(form, w.lines(openAIBatchLine)))), &file)
	creation := fmt.Sprintf(`{"input_file_id":%q,"endpoint":"/v1/chat/completions","completion_window":"24h"}`, file.ID)
	_ = json.Unmarshal([]byte(w.post(base+"/batches", jsonType, creation)), &b)
	eventually(t, patience, func() string { return b.Status }, func() bool {
		w.getJSON(base+"/batches/"+b.ID, &b)
		return b.Ended()
	})
	if b.RequestCounts.Completed != len(w.all) || b.ErrorFileID != nil || b.Aquifer.FailedResponses != len(w.failing) {
		t.Errorf("got %+v and %+v, want %d failed responses", b.RequestCounts, b.Aquifer, len(w.failing))
	}
}

func TestVerdictOfResume(t *testing.T) {
	w := newVerdictWorld(t)
	for _, want := range [][]string{w.all, w.failing} {
		c := w.start("--resume", "eval")
		w.callAll(c.base)
		c.end()
		w.expectSent(want)
	}
}

// errorsOfLines returns the error of each line of a JSON output.
func errorsOfLines(output string) (errs []string) {
	for text := range strings.Lines(output) {
		var line struct {
			Error  batchwire.ResultError `json:"error"`
			Result struct {
				Error struct {
					Error batchwire.ResultError `json:"error"`
				} `json:"error"`
			} `json:"result"`
		}
		_ = json.Unmarshal([]byte(text), &line)
		errs = append(errs, line.Error.Message+line.Result.Error.Error.Message)
	}
	return errs
}

func errorsOfRows(output string) (errs []string) {
	rows, _ := csv.NewReader(strings.NewReader(output)).ReadAll()
	for _, row := range rows[1:] {
		errs = append(errs, strings.TrimPrefix(row[4], "empty answer: content_filter"))
	}
	return errs
}

func TestVerdictOfTheBatchCommand(t *testing.T) {
	for name, c := range map[string]struct {
		header, line string
		flags        []string
		errorsOf     func(output string) []string
	}{
		"OpenAI":    {"", openAIBatchLine, nil, errorsOfLines},
		"server":    {"", openAIBatchLine, []string{"--route", "llm", "--server"}, errorsOfLines},
		"Anthropic": {"", `{"custom_id":%q,"params":%s}`, nil, errorsOfLines},
		"CSV":       {"text\n", "%s%.0s", []string{"--model", "m", "--prompt", "{text}"}, errorsOfRows},
	} {
		t.Run(name, func(t *testing.T) {
			w := newVerdictWorld(t)
			_ = os.WriteFile(filepath.Join(w.dir, "in"), []byte(c.header+w.lines(c.line)), 0o600)
			args := append([]string{"batch", "in", "-o", "out"}, c.flags...)
			if name == "server" {
				args = append(args, w.startNode().url)
			}
			for _, want := range [][]string{w.all, w.failing} {
				cmd := w.command(args...)
				said, _ := cmd.CombinedOutput()
				if cmd.ProcessState.ExitCode() != 3 || !strings.Contains(string(said), fmt.Sprintf(", %d failed,", len(w.failing))) {
					t.Fatalf("%v: %s", cmd.ProcessState, said)
				}
				w.expectSent(want)
				output, _ := os.ReadFile(filepath.Join(w.dir, "out"))
				errs := c.errorsOf(string(output))
				for i, name := range w.all {
					if failure := verdictBodies[name].failure; !strings.Contains(errs[i], failure) || (errs[i] == "") != (failure == "") {
						t.Errorf("%s: got the error %q, want %q", name, errs[i], failure)
					}
				}
			}
		})
	}
}
