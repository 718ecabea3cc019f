package session

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"testing"
)

// The parts share a package, so the compiler does not keep them out of each other's fields.
func TestPartsUseOnlyCapitalizedNamesOfOtherParts(t *testing.T) {
	parts := []string{"client", "backend", "recorder", "tracker", "holder", "follower", "bypass", "outbox", "backlog", "mon", "life"}
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	files, uses := token.NewFileSet(), 0
	for _, name := range names {
		file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			member, ok := node.(*ast.SelectorExpr)
			if !ok {
				continue
			}
			part, ok := member.X.(*ast.SelectorExpr)
			if !ok || !slices.Contains(parts, part.Sel.Name) {
				continue
			}
			uses++
			if !member.Sel.IsExported() {
				t.Errorf("%s: %s is private to %s", files.Position(member.Pos()), member.Sel.Name, part.Sel.Name)
			}
		}
	}
	if uses == 0 {
		t.Error("found no use of a part")
	}
}
