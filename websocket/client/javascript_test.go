package client_test

import (
	"os"
	"os/exec"
	"testing"
)

// TestJavaScriptClient runs the unit tests of this package's twin in ../js.
func TestJavaScriptClient(t *testing.T) {
	if _, err := exec.LookPath("node"); err != nil && testing.Short() {
		t.Skip("needs Node.js, which make deps installs")
	}
	const session, socket = "../js/aquifer.test.mjs", "../js/resuming-websocket.test.mjs"
	for _, name := range []string{session, socket, "../js/aquifer.mjs"} {
		if _, err := os.Stat(name); err != nil { // also ties the cached result to the file
			t.Fatal(err)
		}
	}
	if out, err := exec.CommandContext(t.Context(), "node", "--test", session, socket).CombinedOutput(); err != nil {
		t.Errorf("node (make deps installs it): %v\n%s", err, out)
	}
}
