package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

const (
	jsModule   = "../../websocket/js/aquifer.mjs"
	jsInterval = 20 * time.Millisecond // between two commands
)

// jsSession imports the module, runs a session and passes each message to the function emit. A failure of the session
// becomes an error message.
const jsSession = `
	const { Session } = await import(%q);
	globalThis.Session = Session;
	globalThis.session = new Session({ url: %q, sessionId: %q, maxBackoffMs: 1000 });
	session.run(emit).then(() => "ended", String).then((error) => emit({ type: "error", error }));
`

// jsPage connects to the test, which sends JavaScript to evaluate and receives what the page emits.
const jsPage = `<!doctype html><title>test</title><script>
	const test = new WebSocket("ws://" + location.host + "/test");
	const emit = (m) => test.send(JSON.stringify(m));
	test.onmessage = ({ data }) => eval("(async () => {" + data + "})()").catch((e) => emit({ type: "error", error: String(e) }));
</script>`

func TestJavaScriptClientSurvivesRestartsInChromium(t *testing.T) {
	if testing.Short() {
		t.Skip("starts Chromium and restarts a real node")
	}
	site, pages := serveJSPage(t)
	w := newWSWorld(t, "AQUIFER_WS_ALLOWED_ORIGINS="+site)
	w.credentials = http.Header{"Origin": {site}}
	u := w.newUser()
	startChromium(t, site)
	var page *websocket.Conn
	select {
	case page = <-pages:
	case <-time.After(wsPatience):
		t.Fatal("Chromium did not load the page")
	}
	evaluate := func(format string, args ...any) error {
		return page.Write(t.Context(), websocket.MessageText, fmt.Appendf(nil, format, args...))
	}
	u.send = func(id string) error { return evaluate("await started; session.send(%q, %[1]q)", id) }
	if err := evaluate("globalThis.started = (async () => {"+jsSession+"})(); await started", "/aquifer.mjs", "ws://"+w.clientLink.addr, u.session); err != nil {
		t.Fatal(err)
	}
	var reading sync.WaitGroup
	t.Cleanup(reading.Wait)
	reading.Go(func() { readPage(t.Context(), page, u) })

	w.survive(jsInterval, w.restartNode, w.crashNode)
	w.verify()

	// The page emits the name of the error as a JSON string, which readPage records as a fault.
	err := evaluate(`emit(await new Session({ url: %q, sessionId: %q, after: "1-1" }).run(() => {}).catch((e) => e.name))`, "ws://"+w.nodeAddr, u.session)
	if err != nil {
		t.Fatal(err)
	}
	var faults []string
	eventually(t, patience, func() string { return "a cursor of another epoch gave no error" }, func() bool {
		u.mu.Lock()
		defer u.mu.Unlock()
		faults = u.faults
		return len(faults) > 0
	})
	if faults[0] != `"GapError"` {
		t.Errorf("a cursor of another epoch gave %s", faults[0])
	}
}

// serveJSPage serves jsPage and the module. The channel receives the page's connection.
func serveJSPage(t *testing.T) (url string, pages <-chan *websocket.Conn) {
	t.Helper()
	module, conns := readFile(t, jsModule), make(chan *websocket.Conn, 1)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/aquifer.mjs":
			w.Header().Set("Content-Type", "text/javascript")
			fmt.Fprint(w, module)
		case "/test":
			if conn, err := websocket.Accept(w, r, nil); err == nil {
				conns <- conn
			}
		default:
			fmt.Fprint(w, jsPage)
		}
	}))
	t.Cleanup(site.Close)
	return site.URL, conns
}

// startChromium opens url in a headless Chromium that can reach only the loopback interface.
func startChromium(t *testing.T, url string) {
	t.Helper()
	args := []string{
		"--headless", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run", "--disable-background-networking", "--disable-component-update",
		"--disable-sync", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--user-data-dir=" + t.TempDir(),
	}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox")
	}
	cmd := exec.CommandContext(t.Context(), "chromium", append(args, url)...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	// With a pipe as the output, Wait also waits for the helper processes, which write to the data directory.
	cmd.Stderr, cmd.WaitDelay = io.Discard, patience
	if err := cmd.Start(); err != nil {
		t.Fatalf("chromium (make test-all installs it): %v", err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
}

// readPage passes the page's messages to u until ctx ends.
func readPage(ctx context.Context, page *websocket.Conn, u *wsUser) {
	for {
		_, data, err := page.Read(ctx)
		if err != nil {
			u.fail(err)
			return
		}
		u.handleJSON(data)
	}
}

// handleJSON handles a message that a script has emitted. Any other text is a fault.
func (u *wsUser) handleJSON(text []byte) {
	if e, err := protocol.Parse(text); err != nil {
		u.fail(errors.New(string(text)))
	} else {
		u.handle(e)
	}
}

func TestJavaScriptClientSurvivesRestartsInNode(t *testing.T) {
	if testing.Short() {
		t.Skip("starts Node.js and restarts a real node")
	}
	readFile(t, jsModule) // ties the cached result to the file
	module, err := filepath.Abs(jsModule)
	if err != nil {
		t.Fatal(err)
	}
	w := newWSWorld(t)
	u := w.newUser()
	script := fmt.Sprintf("const emit = (m) => console.log(JSON.stringify(m));"+jsSession+`
		const { createInterface } = await import("node:readline");
		for await (const id of createInterface({ input: process.stdin })) session.send(id, id);`,
		"file://"+module, "ws://"+w.clientLink.addr, u.session)
	cmd := exec.CommandContext(t.Context(), "node", "--input-type=module", "--eval", script)
	in, errIn := cmd.StdinPipe()
	out, errOut := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err := errors.Join(errIn, errOut, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	u.send = func(id string) error {
		_, err := fmt.Fprintln(in, id)
		return err
	}
	var reading sync.WaitGroup
	t.Cleanup(reading.Wait)
	reading.Go(func() {
		defer cmd.Wait()
		for lines := bufio.NewScanner(out); lines.Scan(); {
			u.handleJSON(lines.Bytes())
		}
	})
	w.survive(jsInterval, w.restartNode, w.crashNode)
	w.verify()
}
