package waitreason

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestTheReferenceAndTheConsoleExplainEveryReason(t *testing.T) {
	for path, format := range map[string]string{
		"../../../docs/reference/pacing.md":                               "`%s`",
		"../../../node/internal/api/console/static/views/wait-reasons.js": "\n  %s: ",
	} {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for r := None + 1; r < count; r++ {
			if !strings.Contains(string(text), fmt.Sprintf(format, r)) {
				t.Errorf("%s lacks reason %d, %q", path, r, r)
			}
		}
	}
}
