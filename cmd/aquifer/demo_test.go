package main

import (
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
)

// emptyTemp creates an empty directory for temporary files and fails the test if files remain in it.
func emptyTemp(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	t.Cleanup(func() {
		left, err := os.ReadDir(dir)
		// fly-go links golang.org/x/tools, which creates this empty directory when it is initialized.
		left = slices.DeleteFunc(left, func(e os.DirEntry) bool { return e.Name() == "goimports" })
		if err != nil || len(left) > 0 {
			t.Errorf("left behind: %v %v", left, err)
		}
	})
	return dir
}

func TestDemoEndsCleanWithCtrlC(t *testing.T) {
	c := start(t, (*exec.Cmd).StdoutPipe, []string{"TMPDIR=" + emptyTemp(t), "PORT=nonsense"}, "demo")
	c.line("useful work, light user's wait")
	c.signal(syscall.SIGINT)
	if code := c.wait(); code != 130 {
		t.Errorf("exit code %d, want 130", code)
	}
}
