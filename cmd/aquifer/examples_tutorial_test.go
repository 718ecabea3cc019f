package main

import (
	"os/exec"
	"strings"
	"testing"
)

// tutorialPrelude replaces the build with the binary under test, and bounds the tutorial's polling loops.
const tutorialPrelude = `set +e
trap 'kill $NODE $SINK $SECOND $PROXY 2>/dev/null; exit 0' EXIT
go() { ln -s "$(command -v aquifer)" "$3"; }
sleep() { [ $((polls += 1)) -le 600 ] || exit; command sleep 0.1; }
`

// TestTutorial runs the sh blocks of the tutorial in one shell. A text block is the output of the sh block before it.
func TestTutorial(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("the tutorial uses curl, and curl is not installed")
	}
	t.Parallel()
	const endOfStep = "end of step"
	blocks := blocksOf(readFile(t, "../../docs/tutorial.md"))
	var steps []string
	for _, b := range blocks {
		if b.language == "sh" {
			steps = append(steps, b.text)
		}
	}
	addresses := freeAddresses(t, 4)
	r := &reader{
		t: t, url: "http://" + addresses[0],
		names: []alias{{"localhost:9000", addresses[1]}, {"localhost:9001", addresses[2]}, {"localhost:8088", addresses[3]}},
		env:   []string{exampleName, "TMPDIR=" + t.TempDir()}, ids: map[string]string{},
	}
	out, err := r.shell(tutorialPrelude + strings.Join(steps, "echo "+endOfStep+"\n"))
	outputs := strings.Split(out, endOfStep+"\n")
	if err != nil || len(outputs) != len(steps) {
		t.Fatalf("%d of %d steps ran: %v\n%s", len(outputs), len(steps), err, out)
	}
	step := -1
	for _, b := range blocks {
		if b.language == "sh" {
			step++
		} else if !r.same(b.text, outputs[step]) {
			t.Errorf("line %d: got:\n%s\nwant:\n%s", b.line, outputs[step], b.text)
		}
	}
}
