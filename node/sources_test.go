package node

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"iter"
	"path/filepath"
	"strings"
	"testing"
)

// Sources iterates over the Go files of the repository. It is exported for the external tests.
func Sources(t *testing.T, files *token.FileSet) iter.Seq2[string, *ast.File] {
	t.Helper()
	return func(yield func(string, *ast.File) bool) {
		found := 0
		err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.IsDir() && (len(d.Name()) > 2 && d.Name()[0] == '.' || d.Name() == "testdata"):
				return fs.SkipDir
			case !strings.HasSuffix(path, ".go"):
				return nil
			}
			found++
			file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
			if err == nil && !yield(path, file) {
				return fs.SkipAll
			}
			return err
		})
		if err != nil || found == 0 {
			t.Fatalf("%d files, %v", found, err)
		}
	}
}
