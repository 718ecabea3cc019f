package node_test

import (
	"encoding/json"
	"go/ast"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
)

// Size limits for all Go functions in the repository.
const (
	maxFunctionLines     = 60
	maxTestFunctionLines = 100
	maxParameters        = 5
)

const module = "github.com/aquifer-fleet/aquifer/"

// order lists the folders of the module. A package may import its own folder and those in earlier rows.
var order = [][]string{
	{"internal"},
	{"cluster", "deploy", "registry", "websocket"},
	{"redirect"},
	{"node/fault"},
	{"node/job"},
	{"node/events", "node/l8", "node/store"},
	{"node/client"},
	{"node/adapter"},
	{"node/internal/transport"},
	{"node/internal/limits"},
	{"node/internal/apiwire", "node/internal/web"},
	{"node/internal/dispatch"},
	{"node/internal/models"},
	{"node/internal/queue"},
	{"node/internal/telemetry"},
	{"node/internal/worker"},
	{"node/internal/jobs"},
	{"node/internal/routes"},
	{"node/internal/pool", "node/internal/batches"},
	{"node/internal/peers"},
	{"node/internal/api"},
	{"node/internal/settings", "node/internal/lifecycle"},
	{"node"},
	{"node/mcp", "node/a2a"}, // after node, so that only their users link the SDKs
	{"node/nodetest"},
	{"node/systemtest", "cmd"},
}

// folderOf returns a package's folder and its row in order, or "" if order lacks it.
func folderOf(name string) (folder string, row int) {
	for i, folders := range order {
		for _, f := range folders {
			if name == f || f != "node" && strings.HasPrefix(name, f+"/") {
				return f, i
			}
		}
	}
	return "", 0
}

func mayImport(name, imported string) bool {
	folder, row := folderOf(name)
	importedFolder, importedRow := folderOf(imported)
	return folder == importedFolder || importedRow < row
}

func TestImportsFollowTheOrder(t *testing.T) {
	if mayImport("node/internal/queue/agenda", "node/internal/worker") || mayImport("cluster", "websocket") {
		t.Error("an import against the order passes")
	}
	for _, p := range packages(t) {
		if folder, _ := folderOf(p.name); folder == "" {
			t.Errorf("%s belongs in one of the folders %v", p.name, order)
		}
		for _, imported := range p.imports {
			if !mayImport(p.name, imported) {
				t.Errorf("%s must not import %s", p.name, imported)
			}
		}
	}
}

type goPackage struct {
	name    string
	doc     string
	imports []string // within this module
}

// packages lists our packages as the go command sees them, without their tests.
func packages(t *testing.T) []goPackage {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-json=ImportPath,Doc,GoFiles,Imports", module+"...")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	var list []goPackage
	for dec := json.NewDecoder(strings.NewReader(string(out))); dec.More(); {
		var p struct {
			ImportPath, Doc  string
			GoFiles, Imports []string
		}
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		if len(p.GoFiles) == 0 {
			continue
		}
		mine := goPackage{name: strings.TrimPrefix(p.ImportPath, module), doc: p.Doc}
		for _, path := range p.Imports {
			if name, ours := strings.CutPrefix(path, module); ours {
				mine.imports = append(mine.imports, name)
			}
		}
		list = append(list, mine)
	}
	if len(list) == 0 {
		t.Fatal("no packages found")
	}
	return list
}

func TestPackageNamesAndDocs(t *testing.T) {
	for _, p := range packages(t) {
		if p.doc == "" {
			t.Errorf("%s has no package comment", p.name)
		}
		// The folder node/internal/models is about calls to language models, and is no package.
		for part := range strings.SplitSeq(strings.TrimPrefix(p.name, "node/internal/models/"), "/") {
			if slices.Contains([]string{"util", "utils", "common", "helper", "helpers", "types", "models", "manager"}, part) {
				t.Errorf("%s: name the package for what it does", p.name)
			}
		}
	}
}

func TestTopFoldersHaveAReadme(t *testing.T) {
	seen := make(map[string]bool)
	for _, p := range packages(t) {
		top, _, _ := strings.Cut(p.name, "/")
		if seen[top] || top == "internal" {
			continue
		}
		seen[top] = true
		if _, err := os.Stat(filepath.Join("..", top, "README.md")); err != nil {
			t.Errorf("%s has no README.md", top)
		}
	}
}

func TestFunctionSizes(t *testing.T) {
	files := token.NewFileSet()
	for path, file := range node.Sources(t, files) {
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok {
				checkFunction(t, files, path, f)
			}
		}
	}
}

func checkFunction(t *testing.T, files *token.FileSet, path string, f *ast.FuncDecl) {
	t.Helper()
	limit := maxFunctionLines
	if strings.HasSuffix(path, "_test.go") {
		limit = maxTestFunctionLines
	} else if n := parameters(f); n > maxParameters {
		t.Errorf("%s: %s has %d parameters; make them a struct", path, f.Name.Name, n)
	}
	if lines := files.Position(f.End()).Line - files.Position(f.Pos()).Line + 1; lines > limit {
		t.Errorf("%s: %s has %d lines; split it", path, f.Name.Name, lines)
	}
	if f.Name.Name == "init" && f.Recv == nil {
		t.Errorf("%s: init functions are not allowed", path)
	}
}

// parameters counts a function's parameters, excluding a leading context.
func parameters(f *ast.FuncDecl) int {
	n := f.Type.Params.NumFields()
	if n > 0 {
		first, ok := f.Type.Params.List[0].Type.(*ast.SelectorExpr)
		if ok && first.Sel.Name == "Context" {
			n--
		}
	}
	return n
}

// Tests may sleep only in packages that use testing/synctest, where sleeping takes no real time.
func TestSleeps(t *testing.T) {
	files := token.NewFileSet()
	sleeps, bubbles := map[string]string{}, map[string]bool{}
	for path, file := range node.Sources(t, files) {
		if !strings.HasSuffix(path, "_test.go") {
			continue
		}
		dir := filepath.Dir(path)
		bubbles[dir] = bubbles[dir] || imports(file, "testing/synctest") || imports(file, module+"node/nodetest") // nodetest.Run starts a bubble
		ast.Inspect(file, func(n ast.Node) bool {
			if call, ok := n.(*ast.SelectorExpr); ok && call.Sel.Name == "Sleep" {
				if pkg, ok := call.X.(*ast.Ident); ok && pkg.Name == "time" {
					sleeps[dir] = files.Position(call.Pos()).String()
				}
			}
			return true
		})
	}
	for dir, at := range sleeps {
		if !bubbles[dir] {
			t.Errorf("%s sleeps, and %s does not use testing/synctest", at, dir)
		}
	}
}

func imports(file *ast.File, path string) bool {
	return slices.ContainsFunc(file.Imports, func(i *ast.ImportSpec) bool { return i.Path.Value == strconv.Quote(path) })
}
