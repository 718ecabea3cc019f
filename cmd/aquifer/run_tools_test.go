//go:build unix

package main

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestRunKeepsItsURLsAndNeverUsesAPortThatIsTaken(t *testing.T) {
	w := newRunWorld(t)
	first, concurrent := w.start(), w.start()
	concurrent.expect("POST", "/a", "200")
	if out := concurrent.end(); concurrent.base == first.base || strings.Contains(out, "warning") {
		t.Errorf("a concurrent run got %s and printed %q", concurrent.base, out)
	}
	first.end()
	again := w.start()
	if again.end(); again.base != first.base {
		t.Errorf("the URL was %s and then %s", first.base, again.base)
	}
	if stat, err := os.Stat(filepath.Join(w.dir, ".local/state/aquifer/run-secret")); err != nil || stat.Mode() != 0o600 {
		t.Errorf("the secret's file: %v, %v", stat, err)
	}

	u, _ := url.Parse(first.base)
	taken, err := net.Listen("tcp", u.Host)
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	c := w.start()
	c.expect("POST", "/a", "200", "X-Promptfoo-Version", "1")
	if out := c.end(); c.base != concurrent.base || !strings.Contains(out, "has port "+u.Port()) {
		t.Errorf("got %s, want %s; printed %q", c.base, concurrent.base, out)
	}
}

func TestRunServesAnthropicsPathsWithAndWithoutTheVersion(t *testing.T) {
	w := newRunWorld(t)
	echo := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) { out.Write([]byte(r.RequestURI + ".")) }))
	defer echo.Close()
	if err := os.WriteFile(filepath.Join(w.dir, "a.yaml"), []byte("routes: {anthropic: {url: '"+echo.URL+"'}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	anthropic := func(c *wrapped) *wrapped { // both routes lead to echo, so their names have the same hash
		c.base = strings.Replace(strings.TrimSuffix(c.base, "/v1"), "/via/openai", "/via/anthropic", 1)
		return c
	}
	w.env = append(w.env, "OPENAI_BASE_URL="+echo.URL+"/v1", "ANTHROPIC_BASE_URL="+echo.URL)
	c := anthropic(w.start("--config", "a.yaml"))
	for path, want := range map[string]string{
		"/messages?beta=true": "/v1/messages?beta=true", "/v1/messages": "/v1/messages", "/files/a%2Fb": "/v1/files/a%2Fb", "/api/hello": "/api/hello",
	} {
		c.expect("POST", path, "200 "+want+".")
	}
	anthropic(w.start()).expect("POST", "/messages", "200 /messages.") // an exported address has the right form
}

func TestRunKeepsTheNodeForABackgroundProcess(t *testing.T) {
	w := newRunWorld(t)
	input, release, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer input.Close()
	defer release.Close()
	cmd := w.command("run", "sh", "-c", `echo "$OPENAI_BASE_URL"; nohup cat <&3 >/dev/null 2>&1 &`)
	cmd.ExtraFiles = []*os.File{input}
	out, err := cmd.CombinedOutput()
	base, summary, _ := strings.Cut(string(out), "\n")
	if err != nil || !strings.Contains(summary, "background processes") {
		t.Fatalf("%v: %q", err, out)
	}
	(&wrapped{t: t, base: base}).expect("POST", "/a", "200 answer 1")
	release.Close()
	if w.awaitNoNode(); len(w.nodes()) != 0 {
		t.Errorf("left behind: %q", w.nodes())
	}
}

// awaitWaiting returns when the node of a console has n waiting calls.
func awaitWaiting(t *testing.T, console string, n int) {
	t.Helper()
	api, err := client.New(console, nil)
	for waiting := -1; waiting != n; {
		var routes []client.Route
		if err == nil {
			routes, err = api.Routes(t.Context(), "")
		}
		if err != nil {
			t.Fatal(err)
		}
		waiting = 0
		for _, r := range routes {
			for _, k := range r.Keys {
				waiting += k.Waiting
			}
		}
	}
}

// console returns the API of the world's node, through a command that makes no calls.
func (w *runWorld) console() string {
	cmd := w.command("run", "--console", "cat")
	stdin, _ := cmd.StdinPipe()
	stderr, _ := cmd.StderrPipe()
	if err := cmd.Start(); err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _, _ = stdin.Close(), cmd.Wait() })
	line, _ := bufio.NewReader(stderr).ReadString('\n')
	return strings.TrimSuffix(strings.TrimPrefix(line, "aquifer: console at "), "/console/\n")
}

func TestRunWarnsOfACallThatTheProgramGaveUpOnAndDoesNotSendIt(t *testing.T) {
	w := newRunWorld(t)
	console := w.console()
	c := w.start("--max-concurrent", "1", "--resume", "eval")
	w.abandon(c)
	ctx, giveUp := context.WithCancel(t.Context())
	go c.send(ctx, "POST", "/a")
	awaitWaiting(t, console, 1)
	giveUp()
	awaitWaiting(t, console, 0)
	w.proceed <- struct{}{}
	c.expect("POST", "/b", "200 answer 2")
	out := c.end()
	w.start("--resume", "eval").expect("POST", "/a", "200 answer 3")
	if !strings.Contains(out, "warning: the program gave up on 1 call ") {
		t.Errorf("printed %q", out)
	}
}

func TestMaxTokensRejectsLaterCalls(t *testing.T) {
	w := newRunWorld(t)
	c := w.start("--max-tokens", "30", "--tpm", "100000000")
	c.expect("POST", "/chat/completions", "200")
	c.expect("POST", "/chat/completions", "200")
	resp := c.expect("POST", "/chat/completions", `402 {"type":"error","error":{"type":"aquifer_error","code":"max_tokens_reached"`)
	c.expect("GET", "/status", "200")
	if out := c.end(); resp.Header.Get("X-Should-Retry") != "false" || !strings.Contains(out, "--max-tokens, which rejected 1 call") {
		t.Errorf("headers %v, printed %q", resp.Header, out)
	}
}

func TestMaxTokensCountsAStreamWithoutUsageAndRejectsWaitingCalls(t *testing.T) {
	w := newRunWorld(t)
	console := w.console()
	c := w.start("--max-tokens", "1", "--rpm", "1")
	stream, err := c.send(t.Context(), "POST", "/stream")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	status := make(chan int, 1)
	go func() {
		defer close(status)
		if resp, err := c.send(t.Context(), "POST", "/a"); err == nil {
			status <- resp.StatusCode
			resp.Body.Close()
		}
	}()
	awaitWaiting(t, console, 1)
	w.proceed <- struct{}{}
	if got := <-status; got != http.StatusPaymentRequired || w.executed.Load() != 1 {
		t.Errorf("status %d after %d executions", got, w.executed.Load())
	}
}

func TestMaxTokensClosesAWebSocket(t *testing.T) {
	w := newRunWorld(t)
	provider := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		conn, err := websocket.Accept(out, r, nil)
		for err == nil {
			if _, _, err = conn.Read(t.Context()); err == nil {
				w.executed.Add(1)
				err = conn.Write(t.Context(), websocket.MessageText, []byte(`{"response":{"usage":{"input_tokens":500,"output_tokens":100}}}`))
			}
		}
	}))
	defer provider.Close()
	w.env = append(w.env, "OPENAI_BASE_URL="+provider.URL+"/v1")
	c := w.start("--max-tokens", "1000")
	conn, _, err := websocket.Dial(t.Context(), c.base+"/responses", nil)
	for i := 0; i < 5 && err == nil; i++ {
		_ = conn.Write(t.Context(), websocket.MessageText, []byte(`{"type":"response.create"}`)) // Read reports a closed socket
		_, _, err = conn.Read(t.Context())
	}
	if websocket.CloseStatus(err) != websocket.StatusPolicyViolation || w.executed.Load() != 2 {
		t.Errorf("got %v after %d responses, want the status 1008 after 2", err, w.executed.Load())
	}
	c.expect("POST", "/chat/completions", "402")
}

func TestRunWithoutCallsSaysWhatToTry(t *testing.T) {
	if out := newRunWorld(t).start().end(); !strings.Contains(out, "try aquifer run --intercept") {
		t.Errorf("printed %q", out)
	}
}

func TestResumeKeepsASignedCallThatIsAbandonedTwice(t *testing.T) {
	w := newRunWorld(t)
	console := w.console()
	c := w.start("--resume", "eval", "--max-concurrent", "1")
	signed := func(try string) []string {
		return []string{"Authorization", "AWS4-HMAC-SHA256 Credential=AKID/scope, Signature=" + try, "Amz-Sdk-Request", "attempt=" + try}
	}
	w.abandon(c) // the signed call waits behind this one
	ctx, giveUp := context.WithCancel(t.Context())
	go c.send(ctx, "POST", "/b/hold", signed("1")...)
	awaitWaiting(t, console, 1)
	giveUp()
	awaitWaiting(t, console, 0)
	go c.send(t.Context(), "POST", "/b/hold", signed("2")...)
	awaitWaiting(t, console, 1)
	w.proceed <- struct{}{}
	w.await(w.held)
	c.end()
	w.proceed <- struct{}{}
	w.proceed <- struct{}{} // a call that runs again must not block
	w.start("--resume", "eval").expect("POST", "/b/hold", "200 answer 2")
}

func TestRunRejectsABadValueInAnEntryWithoutAnAddress(t *testing.T) {
	w := newRunWorld(t)
	if err := os.WriteFile(filepath.Join(w.dir, "a.yaml"), []byte("routes: {bedrock: {max_concurrent: -8}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := w.command("run", "--intercept", "--config", "a.yaml", "true")
	if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 2 || !strings.Contains(string(out), "routes.bedrock.max_concurrent") {
		t.Errorf("exit code %d and %q", cmd.ProcessState.ExitCode(), out)
	}
}

func TestRunServesAndReplaysItsURLWithAndWithoutTheHost(t *testing.T) {
	w := newRunWorld(t)
	ending := strings.TrimPrefix(w.url, "http:/") + "/v1"
	first := w.start("--resume", "a")
	if !strings.HasSuffix(first.base, ending) {
		t.Fatalf("%s does not end with %s", first.base, ending)
	}
	first.expect("POST", "/a", "200 answer 1")
	first.end()
	second := w.start("--resume", "a")
	second.base = strings.TrimSuffix(second.base, ending) + "/v1" // as in release v0.4.0
	second.expect("POST", "/a", "200 answer 1")
	second.expect("POST", "/b", "200 answer 2")
}

func TestRunSummarizesCachedTokensMissingUsageAndSideRequests(t *testing.T) {
	w := newRunWorld(t)
	provider := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/messages":
			out.Write([]byte(`{"content":[{"type":"text","text":"a"}],"usage":{"input_tokens":4,"cache_read_input_tokens":90,"output_tokens":2}}`))
		case "/chat/completions":
			out.Header().Set("Content-Type", "text/event-stream")
			out.Write([]byte(`data: {"choices":[{"delta":{"content":"a"},"finish_reason":"stop"}]}` + "\n\ndata: [DONE]\n\n"))
		default:
			http.NotFound(out, r)
		}
	}))
	defer provider.Close()
	w.env = append(w.env, "OPENAI_BASE_URL="+provider.URL)
	c := w.start()
	c.expect("POST", "/messages", "200")
	c.expect("POST", "/chat/completions", "200")
	c.expect("GET", "/settings", "404")
	out := c.end()
	for _, want := range []string{"m: 94 input and 2 output tokens; 90 of", "1 more response reported no usage", "GET /settings (404)"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in %q", want, out)
		}
	}
}
