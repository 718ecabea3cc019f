package waitreason

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestThePackageCommentHasEveryReasonAndOnlyExistingFiles(t *testing.T) {
	source, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	comment := strings.ReplaceAll(string(source), "\n//     ", " ") // each item on one line
	reasons := strings.Join(regexp.MustCompile(`\): .*`).FindAllString(comment, -1), " ")
	for r := None + 1; r < count; r++ {
		if !regexp.MustCompile(`\b` + r.String() + `\b`).MatchString(reasons) {
			t.Errorf("no item has the reason %q", r)
		}
	}
	for _, file := range regexp.MustCompile(`[\w./]+\.go\b`).FindAllString(comment, -1) {
		if _, err := os.Stat("../../../node/" + file); err != nil {
			t.Errorf("the comment names a file that is not under node: %v", err)
		}
	}
}
