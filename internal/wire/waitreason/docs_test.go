package waitreason

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestTheTableOfWaitsHasEveryReasonAndOnlyExistingFiles(t *testing.T) {
	page, err := os.ReadFile("../../../docs/internals/waits.md")
	if err != nil {
		t.Fatal(err)
	}
	lastColumn := strings.Join(regexp.MustCompile(`(?m)[^|\n]+\|$`).FindAllString(string(page), -1), "")
	for r := None + 1; r < count; r++ {
		if !strings.Contains(lastColumn, "`"+r.String()+"`") {
			t.Errorf("no row has the reason %q", r)
		}
	}
	for _, file := range regexp.MustCompile(`[\w./]+\.go\b`).FindAllString(string(page), -1) {
		if _, err := os.Stat("../../../node/" + file); err != nil {
			t.Errorf("the page names a file that is not under node: %v", err)
		}
	}
}
