package node_test

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"iter"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Size limits for all Go functions in the repository.
const (
	maxFunctionLines     = 60
	maxTestFunctionLines = 100
	maxParameters        = 5
)

const module = "github.com/aquifer-fleet/aquifer/"

// subjects lists the folders of node/internal. Among them, a package may import its own folder and those before it.
var subjects = []string{
	"transport", "limits", "telemetry", "web", "models", "jobs", "routes", "pool", "batches", "peers", "httpapi", "settings",
	"lifecycle", "systemtest",
}

// subjectOf returns the folder of node/internal that has the package, or "" if the package is elsewhere.
func subjectOf(name string) string {
	rest, internal := strings.CutPrefix(name, "node/internal/")
	if !internal {
		return ""
	}
	subject, _, _ := strings.Cut(rest, "/")
	return subject
}

func TestSubjectsImportOnlyEarlierOnes(t *testing.T) {
	for _, p := range packages(t) {
		subject := subjectOf(p.name)
		if subject == "" {
			continue
		}
		position := slices.Index(subjects, subject)
		if position < 0 {
			t.Errorf("%s belongs in one of the folders %v", p.name, subjects)
			continue
		}
		for _, imported := range p.imports {
			if slices.Contains(subjects[position+1:], subjectOf(imported)) {
				t.Errorf("%s must not import %s, because %s comes before %s", p.name, imported, subject, subjectOf(imported))
			}
		}
	}
}

// layers lists the parts of the module from the bottom up. A package may import its own part and those before it. The longest
// prefix decides which part a package is in.
var layers = [][]string{
	{"internal"},
	{"cluster", "registry", "websocket", "internal/valkeyscript/slottest", "internal/transcriptmove"},
	{"redirect"},
	{"node/alarm", "node/crashpoint", "node/fault", "node/hostname", "node/logbook", "node/metrictest", "node/inbound", "node/socket",
		"node/internal/transport", "node/internal/httpapi", "node/internal/web/hangup", "node/internal/models/issuers",
		"node/internal/jobs/l8/l8crypto", "node/internal/jobs/l8/discovery", "node/internal/jobs/l8/replay",
		"node/internal/limits/adaptive", "node/internal/limits/hold", "node/internal/limits/quota", "node/internal/limits/ratemath",
		"node/internal/limits/congestion", "node/internal/limits/abandoned", "node/internal/limits/waitreason",
		"node/internal/limits/kinds", "node/internal/limits/fairtree", "node/internal/limits/patience", "node/internal/limits/callclass"},
	{"node/job", "node/pace", "node/egress", "node/admit", "node/l8", "node/retry", "node/internal/limits/delivery"},
	{"node/internal/routes/placement", "node/internal/limits/userlimit", "node/internal/jobs/progress",
		"node/internal/models/promptcache", "node/internal/models/refusals", "node/internal/models/stall", "node/internal/models/residency",
		"node/internal/models/isolation/mark", "node/internal/web/forwarded", "node/internal/web/upload", "node/internal/web/stickycookie",
		"node/internal/jobs/bulk", "node/internal/peers/earlycopy"},
	{"node/store", "node/events", "node/queue", "node/results", "node/drain", "node/client", "node/internal/telemetry",
		"node/internal/routes/revocation", "node/internal/web/webrecords", "node/internal/limits/knownhosts", "node/internal/jobs/undelivered"},
	{"node/dispatch", "node/intake", "node/agenda", "node/handoff", "node/webhook", "node/internal/routes/relay/sink",
		"node/internal/routes/relay/buffers", "node/internal/jobs/resultroom", "node/internal/jobs/retention", "node/internal/jobs/resultbody"},
	{"node/worker", "node/internal/models/isolation", "node/internal/jobs/payload", "node/internal/limits/pauses"},
	{"node/proxy", "node/internal/routes", "node/internal/models/socketmeter", "node/internal/web/traffic", "node/internal/httpapi/auth",
		"node/internal/httpapi/transcripts"},
	{"node/internal/batches", "node/internal/httpapi/batchapi", "node/internal/httpapi/users"},
	{"node/api", "node/adapter"},
	{"node/internal", "node/internal/transport/outbound", "node/internal/telemetry/load", "node/internal/httpapi/adapterhost",
		"node/internal/httpapi/agentrpc", "node/internal/httpapi/fleet"},
	{"node/internal/settings"},
	{"node"},
	{"node/mcp", "node/a2a", "node/nodetest"}, // above node, so that only their users link the SDKs
	{"cmd", "internal/harness", "node/internal/systemtest"},
}

func layerOf(name string) (layer int) {
	longest := ""
	for i, prefixes := range layers {
		for _, prefix := range prefixes {
			if strings.HasPrefix(name+"/", prefix+"/") && len(prefix) > len(longest) {
				layer, longest = i, prefix
			}
		}
	}
	return layer
}

func TestImportsPointDownward(t *testing.T) {
	for _, p := range packages(t) {
		for _, imported := range p.imports {
			if layerOf(imported) > layerOf(p.name) {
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
	for path, file := range sources(t, files) {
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
	for path, file := range sources(t, files) {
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

// sources iterates over the Go files of the repository.
func sources(t *testing.T, files *token.FileSet) iter.Seq2[string, *ast.File] {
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
