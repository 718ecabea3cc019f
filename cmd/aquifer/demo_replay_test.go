package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func TestReplayDemoReplaysAnAnswerAfterACut(t *testing.T) {
	c := start(t, (*exec.Cmd).StdoutPipe, []string{"TMPDIR=" + emptyTemp(t)}, "demo", "--replay")
	page := regexp.MustCompile(`http://127\.0\.0\.1:\d+`).FindString(c.line("Open "))
	if !strings.Contains(demoPage(t, page+"/.aquifer/replay.js"), "ResumingWebSocket") {
		t.Error("the demo does not serve the client")
	}
	cutURL := regexp.MustCompile(`http://127\.0\.0\.1:\d+/cut`).FindString(demoPage(t, page))
	url := page + "/chat?aqueduct_session_id=7b0c6f0e-3d52-4c1a-9e57-2f8a41d6b9c3"
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	dial := func() (*websocket.Conn, error) {
		conn, _, err := websocket.Dial(ctx, url, &websocket.DialOptions{Subprotocols: []string{protocol.Subprotocol}})
		return conn, err
	}
	conn, err := dial()
	if err == nil {
		err = conn.Write(ctx, websocket.MessageText, []byte(`{"type":"command","message_id":"1","payload":"?"}`))
	}
	if err != nil {
		t.Fatal(err)
	}
	first := nextDemoEvent(ctx, conn)
	id := fmt.Sprintf("%.16x", sha256.Sum256([]byte(demoSecret)))
	fetched := openDemoAnswer(ctx, t, http.MethodPost, page+"/chat?aqueduct_stream="+id, "An ")

	cutting, restore := context.WithCancel(ctx) // the cut ends with its request
	defer restore()
	cut, _ := http.NewRequestWithContext(cutting, http.MethodPost, cutURL, http.NoBody)
	go http.DefaultClient.Do(cut) // the test cancels it
	for err == nil {
		_, _, err = conn.Read(ctx)
	}
	if websocket.CloseStatus(err) != -1 {
		t.Fatalf("the cut did not drop the connection: %v", err)
	}
	if _, err := dial(); err == nil {
		t.Error("the cut did not refuse a new connection")
	}
	if _, err := io.ReadAll(fetched); err == nil {
		t.Error("the cut did not break the fetch")
	}
	restore()
	for conn, err = dial(); err != nil; conn, err = dial() {
		if pause(ctx, 20*time.Millisecond) != nil {
			t.Fatal(err)
		}
	}
	defer conn.CloseNow()
	if again := nextDemoEvent(ctx, conn); again != first || first != `{"$text":"An "}` {
		t.Errorf("the answer began with %s, and its replay with %s", first, again)
	}
	openDemoAnswer(ctx, t, http.MethodGet, page+"/.aquifer/streams/"+id+"?offset=3&next="+strings.Repeat("0", 32), "aquifer ")
	c.signal(syscall.SIGINT)
	if code := c.wait(); code != 130 {
		t.Errorf("exit code %d, want 130", code)
	}
}

func TestReplayDemoDeliversAToolsResultToAChatThatOpensLater(t *testing.T) {
	t.Parallel()
	c := start(t, (*exec.Cmd).StdoutPipe, []string{"TMPDIR=" + emptyTemp(t)}, "demo", "--replay")
	page := regexp.MustCompile(`http://127\.0\.0\.1:\d+`).FindString(c.line("Open "))
	resp, err := http.Post(page+"/ask", "", http.NoBody)
	if err != nil || resp.Body.Close() != nil || resp.StatusCode != http.StatusAccepted {
		t.Fatalf("the question got %v, %v", resp, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	options := &websocket.DialOptions{Subprotocols: []string{protocol.Subprotocol}}
	conn, _, err := websocket.Dial(ctx, page+"/ws?aqueduct_session_id=tools", options)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.CloseNow()
	for _, want := range []string{"The tool started", "The tool finished"} {
		if got := nextDemoEvent(ctx, conn); !strings.Contains(got, want) {
			t.Fatalf("the chat got %s, want %q", got, want)
		}
	}
	c.signal(syscall.SIGINT)
	c.wait()
}

const demoSecret = "0123456789abcdef0123456789abcdef"

// openDemoAnswer checks the start of a streamed answer, and returns its rest.
func openDemoAnswer(ctx context.Context, t *testing.T, method, url, want string) io.Reader {
	t.Helper()
	req, _ := http.NewRequestWithContext(ctx, method, url, http.NoBody)
	req.Header.Set("X-Aqueduct-Stream-Secret", demoSecret)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	got := make([]byte, len(want))
	if _, err := io.ReadFull(resp.Body, got); string(got) != want {
		t.Fatalf("%s %s began with %q, %v, want %q", method, url, got, err, want)
	}
	return resp.Body
}

// nextDemoEvent returns the payload of the next event, or the text of an error.
func nextDemoEvent(ctx context.Context, conn *websocket.Conn) string {
	for {
		_, data, err := conn.Read(ctx)
		if err != nil {
			return err.Error()
		}
		if m, _ := protocol.Parse(data); m.Type == protocol.TypeEvent {
			return string(m.Payload)
		}
	}
}
