package main

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// readmePrelude replaces the README's waits. The first ends once the API has a request, and the second once all jobs
// have ended.
const readmePrelude = `set +e
trap 'kill $NODE $API 2>/dev/null; exit 0' EXIT
waited() {
	if [ -z "$killed" ]; then grep -q GET api.log; else [ "$(aquifer job list 2>&1 | grep -c completed)" = 10 ]; fi
}
sleep() {
	until waited; do [ $((polls += 1)) -le 600 ] || exit; command sleep 0.1; done
	killed=1
}
`

func TestReadmeJobsSurviveAKill(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("the README uses curl, and curl is not installed")
	}
	t.Parallel()
	blocks := blocksOf(readFile(t, "../../README.md"))
	at := slices.IndexFunc(blocks, func(b block) bool { return strings.Contains(b.text, "kill -9") })
	if at < 0 {
		t.Fatal("the README has no block that kills a node")
	}
	addresses := freeAddresses(t, 2)
	r := &reader{
		t: t, url: "http://" + addresses[0], names: []alias{{"localhost:9000", addresses[1]}},
		env: []string{"AQUIFER_LISTEN=" + addresses[0], "TMPDIR=" + t.TempDir()},
	}
	out, err := r.shell(readmePrelude + blocks[at].text + "wait\n")
	if err != nil || strings.Count(out, `"job_id"`) != 10 || strings.Count(out, "completed") != 10 {
		t.Errorf("want ten accepted and ten completed jobs; got %v:\n%s", err, out)
	}
}

// Go compiles every package again for other flags, which takes minutes.
func TestNewcomersBuildWithTheFlagsOfTheTests(t *testing.T) {
	const flags = "-gcflags=all=-dwarf=false"
	if !strings.Contains(readFile(t, "../../Makefile"), "BUILD_FLAGS := "+flags+" ") {
		t.Errorf("the Makefile does not build with %s", flags)
	}
	for _, page := range []string{"README.md", "docs/tutorial.md"} {
		blocks := blocksOf(readFile(t, "../../"+page))
		at := slices.IndexFunc(blocks, func(b block) bool { return strings.Contains(b.text, "./cmd/aquifer") })
		if at < 0 || !strings.Contains(blocks[at].text, "CGO_ENABLED=0 go ") || !strings.Contains(blocks[at].text, flags) {
			t.Errorf("%s does not build with CGO_ENABLED=0 and %s", page, flags)
		}
	}
}
