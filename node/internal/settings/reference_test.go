package settings_test

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

// Every setting has a description, and every number has a range.
func TestEveryVariableIsDescribed(t *testing.T) {
	seen := map[string]bool{}
	for _, s := range settings.Of(new(node.Config)) {
		if s.Section == "" || s.Doc == "" || !strings.HasSuffix(s.Doc, ".") || strings.Contains(s.Doc, "|") || seen[s.Name] {
			t.Errorf("%s needs a section and a sentence, and must be there once: %+v", s.Name, s)
		}
		if s.IsUnboundedNumber() {
			t.Errorf("%s needs a range", s.Name)
		}
		if s.IsList() && s.Unit == "" {
			t.Errorf("%s needs a word for its entries", s.Name)
		}
		seen[s.Name] = true
	}
}
