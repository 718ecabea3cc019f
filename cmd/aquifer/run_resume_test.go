//go:build unix

package main

import (
	"bufio"
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestResumeReplaysEachRepeatOfASuccessfulPOST(t *testing.T) {
	w := newRunWorld(t)
	c := w.start("--resume", "eval")
	c.expect("POST", "/flaky", "500")
	c.expect("POST", "/flaky", "200 answer 2")
	c.expect("POST", "/flaky", "200 answer 3")
	c.expect("GET", "/status", "200 answer 4")
	c.expect("POST", "/a?key=sk-secret", "200 answer 5")
	if out, err := w.command("runs", "delete", "eval").CombinedOutput(); err == nil || !bytes.Contains(out, []byte("in use")) {
		t.Errorf("deleting a name in use: %v, %s", err, out)
	}
	c.end()

	c = w.start("--resume", "eval")
	c.expect("POST", "/flaky", "200 answer 2")
	c.expect("POST", "/flaky", "200 answer 3")
	c.expect("POST", "/flaky", "200 answer 6")
	c.expect("GET", "/status", "200 answer 7")
	c.expect("POST", "/a?key=another", "200 answer 5")
	if summary := c.end(); !strings.Contains(summary, "5 calls, 3 replayed") {
		t.Errorf("summary: %q", summary)
	}
	w.awaitNoNode()

	file := filepath.Join(w.dir, ".local/state/aquifer/runs/eval.responses")
	data, _ := os.ReadFile(file)
	if stat, err := os.Stat(file); err != nil || stat.Mode() != 0o600 || bytes.Contains(data, []byte("sk-secret")) {
		t.Errorf("%v, %v: %q", stat, err, data)
	}
	if out, err := w.command("runs", "list").Output(); err != nil || !bytes.Contains(out, []byte("\neval  4  ")) {
		t.Errorf("list: %v, %s", err, out)
	}
	if out, err := w.command("runs", "delete", "eval").CombinedOutput(); err != nil {
		t.Fatalf("delete: %v, %s", err, out)
	}
	w.start("--resume", "eval").expect("POST", "/flaky", "200 answer 8")
}

func TestResumeReplaysARetryThatOvertakesItsFailedAttempt(t *testing.T) {
	w := newRunWorld(t)
	c := w.start("--resume", "eval")
	unread, err := c.send(t.Context(), "POST", "/failing")
	if err != nil {
		t.Fatal(err)
	}
	defer unread.Body.Close()
	c.expect("POST", "/failing", "200 answer 2")
	c.end()
	w.start("--resume", "eval").expect("POST", "/failing", "200 answer 2")
}

func TestResumeKeepsTheCallsInFlightWhenRunIsKilled(t *testing.T) {
	w := newRunWorld(t)
	c := w.start("--resume", "eval")
	w.abandon(c)
	resp, err := c.send(t.Context(), "POST", "/stream")
	if err != nil {
		t.Fatal(err)
	}
	w.await(w.held)
	_ = c.cmd.Process.Kill()
	rest := bufio.NewReader(resp.Body)
	for err == nil { // until the node has closed the connection
		_, err = rest.ReadByte()
	}
	w.proceed <- struct{}{}
	w.proceed <- struct{}{}

	c = w.start("--resume", "eval")
	w.proceed <- struct{}{} // a call that runs again must not block
	w.proceed <- struct{}{}
	c.expect("POST", "/hold", "200 answer 1")
	if got := c.expect("POST", "/stream", "200 data: first\nanswer 2").Header.Get("Content-Type"); got != "text/event-stream" {
		t.Errorf("Content-Type is %q", got)
	}
}

func TestResumeDropsAStreamThatTheProgramHasClosed(t *testing.T) {
	w := newRunWorld(t)
	c := w.start("--resume", "eval")
	resp, err := c.send(t.Context(), "POST", "/stream")
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	w.await(w.aborted)
	c.end()
	w.proceed <- struct{}{}
	w.start("--resume", "eval").expect("POST", "/stream", "200 data: first\nanswer 2")
}
