package waitreason

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestTheTableOfWaitsHasEveryReasonAndOnlyExistingFiles(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/internals/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Why does a call wait?\n")
	section, _, _ = strings.Cut(section, "\n## ")
	lastColumn := strings.Join(regexp.MustCompile(`(?m)[^|\n]+\|$`).FindAllString(section, -1), "")
	for r := None + 1; r < count; r++ {
		if !strings.Contains(lastColumn, "`"+r.String()+"`") {
			t.Errorf("no row has the reason %q", r)
		}
	}
	for _, file := range regexp.MustCompile(`[\w./]+\.go\b`).FindAllString(section, -1) {
		if _, err := os.Stat("../../../" + file); err != nil {
			t.Errorf("the section names a file that is not under node: %v", err)
		}
	}
}
