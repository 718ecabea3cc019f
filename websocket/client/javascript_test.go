package client_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/aquifer-fleet/aquifer/websocket/js"
)

// TestJavaScriptClient runs the unit tests of this package's twin in ../js.
func TestJavaScriptClient(t *testing.T) {
	if _, err := exec.LookPath("node"); err != nil && testing.Short() {
		t.Skip("needs Node.js 26")
	}
	tests := []string{
		"../js/aquifer.test.mjs", "../js/resuming-websocket.test.mjs", "../js/heartbeats.test.mjs", "../js/replay.test.mjs",
		"../js/replay-fetch.test.mjs", "../js/event-source.test.mjs", "../js/production-site.test.mjs",
		"../js/history.test.mjs",
	}
	for _, name := range append([]string{"../js/fake-site.mjs", "../js/fake-network.mjs"}, tests...) {
		if _, err := os.Stat(name); err != nil { // also ties the cached result to the file
			t.Fatal(err)
		}
	}
	script := filepath.Join(t.TempDir(), "replay.js")
	if err := os.WriteFile(script, []byte(js.Script()), 0o600); err != nil {
		t.Fatal(err)
	}
	node := exec.CommandContext(t.Context(), "node", append([]string{"--test"}, tests...)...)
	node.Env = append(os.Environ(), "REPLAY_SCRIPT="+script)
	if out, err := node.CombinedOutput(); err != nil {
		t.Errorf("node: %v\n%s", err, out)
	}
}
