//go:build unix

package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

// runWorld is a provider on loopback, and a user with private directories.
type runWorld struct {
	t        *testing.T
	dir, url string
	env      []string
	executed atomic.Int64
	// The provider reports a call to /hold or /stream on held, and finishes it after a value on proceed. It reports a hang-up on aborted.
	held, proceed, aborted chan struct{}
}

func newRunWorld(t *testing.T) *runWorld {
	t.Parallel()
	dir, err := os.MkdirTemp("/tmp", "run") //nolint:usetesting // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	w := &runWorld{t: t, dir: dir, held: make(chan struct{}, 8), proceed: make(chan struct{}, 8), aborted: make(chan struct{}, 8)}
	server := httptest.NewServer(w)
	w.url = server.URL
	w.env = []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + dir, "HOME=" + dir, //nolint:forbidigo // to find aquifer and sh
		"OPENAI_BASE_URL=" + w.url + "/v1", "ANTHROPIC_BASE_URL=" + w.url, "GOOGLE_GEMINI_BASE_URL=" + w.url}
	t.Cleanup(func() {
		w.awaitNoNode()
		server.Close()
		_ = os.RemoveAll(dir)
	})
	return w
}

func (w *runWorld) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodHead { // a probe of the adaptive limit
		return
	}
	n, name := w.executed.Add(1), filepath.Base(r.URL.Path)
	if name == "completions" {
		chatProvider(n == 1).ServeHTTP(out, r)
		return
	}
	_, _ = io.Copy(io.Discard, r.Body)
	switch {
	case name == "flaky" && n == 1:
		out.WriteHeader(http.StatusInternalServerError)
	case name == "failing" && n == 1:
		out.Header().Set("Content-Type", "text/event-stream")
		out.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(out, strings.Repeat("x", 32<<20)) // more than the sockets buffer
	case name == "upload":
		out.Header().Set("X-Goog-Upload-Url", w.url+"/upload/next")
	case name == "hold", name == "stream":
		if name == "stream" {
			out.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(out, "data: first\n")
			_ = http.NewResponseController(out).Flush()
		}
		w.held <- struct{}{}
		select {
		case <-w.proceed:
			fmt.Fprint(out, "answer ", n)
		case <-r.Context().Done():
			w.aborted <- struct{}{}
		}
	default:
		fmt.Fprint(out, "answer ", n)
	}
}

func chatProvider(throttled bool) http.Handler {
	m := &llmsim.Model{Generate: func(c *llmsim.Call) { c.InputTokens, c.OutputTokens = 12, 3 }}
	if throttled {
		m.Limiter = llmsim.LimiterFunc(func(*llmsim.Call) *llmsim.Rejection {
			return &llmsim.Rejection{Header: http.Header{"Retry-After-Ms": {"1"}}}
		})
	}
	return &llmsim.Server{Format: llmsim.OpenAI{}, APIKey: "sk-secret", Models: map[string]*llmsim.Model{"m": m}}
}

func (w *runWorld) nodes() []string {
	dirs, _ := filepath.Glob(filepath.Join(w.dir, "aquifer-*", "*"))
	return dirs
}

// awaitNoNode waits for the lock that each node holds while it lives.
func (w *runWorld) awaitNoNode() {
	for _, dir := range w.nodes() {
		if f, err := os.Open(dir); err == nil {
			_ = syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
			f.Close()
		}
	}
}

// await waits for a report of the provider.
func (w *runWorld) await(report <-chan struct{}) {
	w.t.Helper()
	select {
	case <-report:
	case <-time.After(patience):
		w.t.Fatalf("the provider has reported nothing for %v", patience)
	}
}

// command returns a command that is killed if it hangs.
func (w *runWorld) command(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(w.t.Context(), 4*patience)
	w.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "aquifer", args...)
	cmd.Env, cmd.Dir = w.env, w.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // away from the developer's terminal
	return cmd
}

// wrapped is aquifer run with a command that prints its base URL and waits for its input to end. The test makes the calls.
type wrapped struct {
	t      *testing.T
	cmd    *exec.Cmd
	stdin  io.Closer
	stderr bytes.Buffer
	base   string
}

func (w *runWorld) start(flags ...string) *wrapped {
	w.t.Helper()
	args := append(append([]string{"run"}, flags...), "--", "sh", "-c", `echo "$OPENAI_BASE_URL"; exec cat`)
	c := &wrapped{t: w.t, cmd: w.command(args...)}
	c.cmd.Stderr = &c.stderr
	c.stdin, _ = c.cmd.StdinPipe()
	stdout, _ := c.cmd.StdoutPipe()
	if err := c.cmd.Start(); err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { c.end() })
	line, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		w.t.Fatalf("%v: %s", err, c.end())
	}
	c.base = strings.TrimSpace(line)
	return c
}

// end lets the command exit, and returns what aquifer run has printed.
func (c *wrapped) end() string {
	_, _ = c.stdin.Close(), c.cmd.Wait()
	return c.stderr.String()
}

func (c *wrapped) send(ctx context.Context, method, path string, header ...string) (*http.Response, error) {
	r, _ := http.NewRequestWithContext(ctx, method, c.base+path, strings.NewReader(`{"model": "m", "messages": [{"content": "hello"}]}`))
	r.Header.Set("Authorization", "Bearer sk-secret")
	r.Close = true
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return http.DefaultClient.Do(r)
}

func (c *wrapped) expect(method, path, want string, header ...string) *http.Response {
	c.t.Helper()
	resp, err := c.send(c.t.Context(), method, path, header...)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if got := fmt.Sprint(resp.StatusCode, " ", string(body)); err != nil || !strings.HasPrefix(got, want) {
		c.t.Fatalf("%s %s: got %q, %v; want %q", method, path, got, err, want)
	}
	return resp
}

// abandon sends a call that the provider holds, and hangs up.
func (w *runWorld) abandon(c *wrapped) {
	ctx, cancel := context.WithCancel(w.t.Context())
	go func() { <-w.held; cancel() }()
	if _, err := c.send(ctx, "POST", "/hold"); err == nil {
		w.t.Fatal("the held call has ended")
	}
}

func TestRunPassesOnStreamsAndExitCode(t *testing.T) {
	w := newRunWorld(t)
	for _, c := range []struct {
		args   []string
		code   int
		output string
	}{
		{[]string{"--quiet", "--", "sh", "-c", "cat; echo err >&2; exit 7"}, 7, "in\nerr\n"},
		{[]string{"-q", "echo", "--help", "--quiet"}, 0, "--help --quiet\n"},
		{[]string{"sh", "-c", "kill -9 $$"}, 137, "aquifer: 0 calls\n"},
		{[]string{"-q", "sh", "-c", `trap 'echo term; exit 3' TERM; kill $PPID; while :; do sleep 0.05; done`}, 3, "term\n"},
		{[]string{"--", "no-such-command"}, 127, "not found"},
		{[]string{"--"}, 2, "command"},
		{[]string{"--rps", "fast", "true"}, 2, "valid:\n  --rps must be a number"},
		{[]string{"--rpm", "5/s", "true"}, 2, `--rpm: must be a positive number of requests a minute, got "5/s"`},
		{[]string{"--rpm", "60", "--rps", "1", "true"}, 2, "--rps and --rpm can't be used together"},
		{[]string{"--resume", "../x", "true"}, 2, "--resume: must be 1 to 100 letters"},
	} {
		cmd := w.command(append([]string{"run"}, c.args...)...)
		cmd.Stdin = strings.NewReader("in\n")
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != c.code || !strings.Contains(string(out), c.output) {
			t.Errorf("%q: exit code %d and %q, want %d and %q", c.args, cmd.ProcessState.ExitCode(), out, c.code, c.output)
		}
	}
}

func TestRunDiesOfSIGINTLikeItsCommand(t *testing.T) {
	if signal.Ignored(syscall.SIGINT) {
		t.Skip("the command would inherit the ignored signal")
	}
	cmd := newRunWorld(t).command("run", "sh", "-c", "kill -INT $$")
	if out, err := cmd.CombinedOutput(); err == nil || err.Error() != "signal: interrupt" || string(out) != "aquifer: 0 calls\n" {
		t.Errorf("%v: %q", err, out)
	}
}

func TestRunKeepsTheExitCodeIfNobodyReadsTheSummary(t *testing.T) {
	cmd := newRunWorld(t).command("run", "true")
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	r.Close()
	cmd.Stderr = w
	if err := cmd.Run(); err != nil {
		t.Error(err)
	}
}

func TestRunAbsorbsA429AndSummarizes(t *testing.T) {
	w := newRunWorld(t)
	c := w.start()
	c.expect("POST", "/chat/completions", "200")
	summary := c.end()
	for _, want := range []string{"aquifer: 1 call, waited ", "429s absorbed: 1\n", "aquifer: m: 12 input and 3 output tokens\n"} {
		if !strings.Contains(summary, want) {
			t.Errorf("no %q in %q", want, summary)
		}
	}
}

func TestRunRequiresTheSecretOfItsURL(t *testing.T) {
	w := newRunWorld(t)
	c := w.start("--console")
	prefix, route, _ := strings.Cut(c.base, "/via/")
	name, _, _ := strings.Cut(route, "/")
	if got := c.expect("POST", "/upload", "200").Header.Get("X-Goog-Upload-Url"); got != prefix+"/via/"+name+"/upload/next" {
		t.Errorf("the upload continues at %s", got)
	}
	c.base = prefix
	c.expect("GET", "/jobs", "401")
	c.base = prefix[:strings.LastIndex(prefix, "/")]
	for _, path := range []string{"/via/" + route, "/guess/via/" + route, "/health", "/metrics", "/console/"} {
		c.expect("GET", path, "401")
	}
	if out := c.end(); !strings.Contains(out, "console at "+c.base+"/") || w.executed.Load() != 1 {
		t.Errorf("%d calls executed, output %q", w.executed.Load(), out)
	}
}

func TestCommandsShareANodeThatEndsAfterTheLast(t *testing.T) {
	w := newRunWorld(t)
	other := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) { fmt.Fprint(out, "other ", r.URL) }))
	defer other.Close()
	first := w.start()
	w.env = append(w.env, "OPENAI_BASE_URL="+other.URL+"/api/v1")
	second := w.start()
	first.expect("POST", "/a", "200 answer 1")
	if first.end(); len(w.nodes()) != 1 {
		t.Errorf("nodes: %q", w.nodes())
	}
	second.expect("POST", "/a?b=c", "200 other /api/v1/a?b=c")
	_ = second.cmd.Process.Kill()
	if w.awaitNoNode(); len(w.nodes()) != 0 {
		t.Errorf("left behind: %q", w.nodes())
	}
}

func TestRunCancelsAClosedStreamAndTheCallsOfAnExitedCommand(t *testing.T) {
	w := newRunWorld(t)
	w.start() // keeps the node alive
	c := w.start()
	resp, err := c.send(t.Context(), "POST", "/stream")
	if err != nil {
		t.Fatal(err)
	}
	w.await(w.held)
	resp.Body.Close()
	w.await(w.aborted)

	w.abandon(c)
	summary := c.end()
	w.await(w.aborted)
	if !strings.Contains(summary, "1 call, 1 hang-up,") {
		t.Errorf("summary: %q", summary)
	}
}
