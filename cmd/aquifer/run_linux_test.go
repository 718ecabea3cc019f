package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/creack/pty"
)

func TestRunReplacesANodeThatWasKilled(t *testing.T) {
	w := newRunWorld(t)
	c := w.start()
	dead := w.nodes()[0]
	links, _ := filepath.Glob("/proc/[0-9]*/cwd")
	for _, link := range links {
		if dir, _ := os.Readlink(link); dir == dead { // only the node works in its directory
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(link)))
			process, _ := os.FindProcess(pid)
			f, _ := os.Open(dead)
			_ = process.Kill()
			_ = syscall.Flock(int(f.Fd()), syscall.LOCK_SH) // waits for its death
			f.Close()
		}
	}
	c.expect("POST", "/a", "200 answer 1")
	if nodes := w.nodes(); len(nodes) == 1 && nodes[0] == dead {
		t.Error("the first node still serves")
	}
	if out := c.end(); !strings.Contains(out, "warning: the node died and was replaced") {
		t.Errorf("printed %q", out)
	}
}

func TestRunOnATerminalShowsAStatusLineAndPassesOnCtrlC(t *testing.T) {
	w := newRunWorld(t)
	cmd := w.command("run", "--max-concurrent", "1", "sh", "-c", `trap 'echo interrupted' INT; echo "<$OPENAI_BASE_URL>"; until read -r line; do :; done; echo "read $line"`)
	terminal, err := pty.StartWithSize(cmd, &pty.Winsize{Rows: 24, Cols: 80})
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	var output []byte
	await := func(text string) {
		t.Helper()
		for buf := make([]byte, 4096); !bytes.Contains(output, []byte(text)); {
			n, err := terminal.Read(buf)
			if output = append(output, buf[:n]...); err != nil {
				t.Fatalf("no %q in %q", text, output)
			}
		}
	}
	await(">\r\n")
	c := &wrapped{t: t, base: strings.Trim(string(output), "<>\r\n")}
	for range 2 {
		go c.send(t.Context(), "POST", "/hold")
	}
	await("aquifer: 1 waiting, 1 in flight, 0 done")
	terminal.WriteString("\x03")
	// The status line is erased first. It may be drawn again before the newline, which a terminal can deliver separately.
	await("\x1b[J\x1b8interrupted")
	terminal.WriteString("text\r")
	await("read text")
	await("2 hang-ups")
	if err := cmd.Wait(); err != nil || bytes.Count(output, []byte("interrupted")) != 1 {
		t.Errorf("%v: %q", err, output)
	}
}
