//go:build unix

package main

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// batchWorld is a runWorld whose provider answers a prompt in upper case. It holds the prompt "hold", and rejects "bad".
type batchWorld struct {
	*runWorld
	mu      sync.Mutex
	prompts []string
}

func newBatchWorld(t *testing.T) *batchWorld {
	w := &batchWorld{runWorld: newRunWorld(t)}
	server := httptest.NewServer(http.HandlerFunc(w.chat))
	t.Cleanup(server.Close)
	w.url, w.env = server.URL, append(w.env, "OPENAI_BASE_URL="+server.URL+"/v1", "OPENAI_API_KEY=sk-secret")
	return w
}

func (w *batchWorld) chat(out http.ResponseWriter, r *http.Request) {
	var body struct {
		Messages []map[string]string `json:"messages"`
	}
	if json.UnmarshalRead(r.Body, &body) != nil || r.Header.Get("Authorization") != "Bearer sk-secret" {
		http.Error(out, `{"error":{"message":"wrong API key"}}`, http.StatusUnauthorized)
		return
	}
	prompt := body.Messages[0]["content"]
	w.mu.Lock()
	w.prompts = append(w.prompts, prompt)
	w.mu.Unlock()
	out.Header().Set("Content-Type", "application/json")
	switch prompt {
	case "bad":
		out.WriteHeader(http.StatusBadRequest)
	case "hold":
		w.held <- struct{}{}
		select {
		case <-w.proceed:
		case <-r.Context().Done():
		}
	}
	fmt.Fprintf(out, `{"choices":[{"message":{"content":%q}}],"usage":{"prompt_tokens":2,"completion_tokens":1}}`, strings.ToUpper(prompt))
}

// batch starts aquifer batch on a CSV file with one row for each word of prompts.
func (w *batchWorld) batch(prompts string, flags ...string) *exec.Cmd {
	w.t.Helper()
	_ = os.WriteFile(filepath.Join(w.dir, "in.csv"), []byte("text\n"+strings.ReplaceAll(prompts, " ", "\n")), 0o600)
	cmd := w.command(append([]string{"batch", "in.csv", "-o", "out.csv", "--model", "m", "--prompt", "{text}"}, flags...)...)
	cmd.Stderr = new(bytes.Buffer)
	if err := cmd.Start(); err != nil {
		w.t.Fatal(err)
	}
	return cmd
}

func (w *batchWorld) expectExit(cmd *exec.Cmd, code int, message string) {
	w.t.Helper()
	_ = cmd.Wait()
	if got := cmd.ProcessState.ExitCode(); got != code || !strings.Contains(fmt.Sprint(cmd.Stderr), message) {
		w.t.Fatalf("got exit code %d and %q, want %d and %q", got, cmd.Stderr, code, message)
	}
}

// expectOutput checks the answers in the output, and the prompts that were sent since the last check.
func (w *batchWorld) expectOutput(answers, sent string) {
	w.t.Helper()
	text, _ := os.ReadFile(filepath.Join(w.dir, "out.csv"))
	var got []string
	for line := range strings.Lines(string(text)) {
		got = append(got, strings.Split(line, ",")[1])
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	slices.Sort(w.prompts)
	if strings.Join(got, " ") != "answer "+answers || strings.Join(w.prompts, " ") != sent {
		w.t.Fatalf("got the answers %q for the prompts %q; want %q for %q", got, w.prompts, answers, sent)
	}
	w.prompts = nil
}

func TestBatchPaysOnlyForFailedNewAndChangedLines(t *testing.T) {
	w := newBatchWorld(t)
	w.expectExit(w.batch("a b a bad"), 3, "wrote 4 lines to out.csv, 1 failed")
	w.expectOutput("A B A ", "a a b bad")
	w.expectExit(w.batch("c a a a good"), 0, "2 from earlier runs, 0 failed, 9 tokens used")
	w.expectOutput("C A A A GOOD", "a c good")
	w.expectExit(w.batch("good c"), 0, "2 from earlier runs")
	w.expectOutput("GOOD C", "")
	w.expectExit(w.batch("a", "-o", "./in.csv"), 2, "--output must differ from the input")
}

func TestBatchContinuesAfterASignalAndAnEdit(t *testing.T) {
	for signal, code := range map[syscall.Signal]int{syscall.SIGINT: 130, syscall.SIGKILL: -1} {
		t.Run(signal.String(), func(t *testing.T) {
			w := newBatchWorld(t)
			first := w.batch("hold hold", "--max-concurrent", "1")
			w.await(w.held)
			w.expectExit(w.batch("a"), 1, "another aquifer batch is writing out.csv")
			_ = first.Process.Signal(signal)
			w.expectExit(first, code, "")
			close(w.proceed)
			w.expectExit(w.batch("hold new hold"), 0, " from earlier runs")
			w.expectOutput("HOLD NEW HOLD", "hold hold new")
		})
	}
}

func TestBatchStopsEarlyWithAWrongAPIKey(t *testing.T) {
	w := newBatchWorld(t)
	w.env = append(w.env, "OPENAI_API_KEY=wrong")
	w.expectExit(w.batch(strings.Repeat("a ", 500), "--rps", "100"), 1, `failed alike: 401 {"error":{"message":"wrong API key"}}`)
	if _, err := os.Stat(filepath.Join(w.dir, "out.csv")); err == nil {
		t.Error("a part of the output was written")
	}
}

func TestBatchRidesOutARestartOfItsNode(t *testing.T) {
	w := newBatchWorld(t)
	routes := fmt.Sprintf("routes: {llm: {backends: [{url: %q, api_key_env: KEY}]}}", w.url)
	node := newRestartableNode(t, t.TempDir(), routes, "KEY=sk-secret", "AQUIFER_USER_TOKENS=ada=the-token-of-ada")
	node.begin()
	flags := []string{"--server", node.url, "--route", "llm"}
	w.env = append(w.env, "OPENAI_API_KEY=")
	w.expectExit(w.batch("hold", flags...), 2, "Set AQUIFER_TOKEN")
	w.env = append(w.env, "AQUIFER_TOKEN=the-token-of-ada")
	cmd := w.batch("hold", flags...)
	w.await(w.held)
	address := strings.TrimPrefix(node.url, "http://")
	node.kill()
	node.begin("AQUIFER_LISTEN=" + address)
	w.await(w.held)
	close(w.proceed)
	w.expectExit(cmd, 0, "0 failed")
	w.expectOutput("HOLD", "hold hold")
}

func TestBatchRecognizesAServerThatIsNoNode(t *testing.T) {
	w := newBatchWorld(t)
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	w.expectExit(w.batch("a", "--server", other.URL, "--route", "llm"), 1, "is not an Aquifer node")
}
