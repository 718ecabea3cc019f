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

// Size limits for all Go files in the repository.
const (
	maxFileLines         = 600
	maxFunctionLines     = 60
	maxTestFunctionLines = 100
	maxParameters        = 5
)

const module = "github.com/aquifer-fleet/aquifer/"

// mayImport lists which of the module's packages each package may import. A new import needs a reason and an entry here.
// Every package may import internal/ratelog, internal/private and node/internal/route.
var mayImport = map[string]string{
	"internal/sdkerror":           "",
	"internal/private":            "",
	"internal/ratelog":            "",
	"node/fault":                  "",
	"node/pace":                   "node/internal/classify",
	"node/internal/classify":      "node/internal/contentcoding",
	"node/internal/contentcoding": "",
	"node/internal/llm":           "node/internal/contentcoding",
	"node/internal/bodymem":       "",
	"node/internal/sdktest":       "",
	"node/internal/relay":         "node/egress",
	"node/internal/auth":          "internal/sdkerror websocket/protocol",
	"node/internal/load":          "node/job node/queue registry",
	"node/internal/route":         "",
	"node/internal/openapi":       "",
	"node/internal/spelling":      "",
	"node/alarm":                  "",
	"node/logbook":                "",
	"node/metrictest":             "",
	"node/retry":                  "node/alarm node/job node/pace",
	"node/crashpoint":             "",
	"node/hostname":               "",
	"node/job":                    "node/fault node/hostname node/internal/spelling",
	"node/egress":                 "node/fault node/hostname",
	"node/admit":                  "node/fault",
	"node/inbound":                "",
	"node/socket":                 "",
	"node/store":                  "node/job node/fault node/retry",
	"node/store/pebblestore":      "node/store node/job node/fault node/crashpoint",
	"node/store/sqlitestore":      "node/store node/job",
	"node/store/storetest":        "node/store node/job node/fault",
	"node/dispatch":               "node/job node/pace node/fault node/egress node/internal/classify node/internal/relay",
	"node/queue":                  "node/job node/pace node/internal/llm",
	"node/events":                 "node/job",
	"node/results":                "node/job node/fault cluster/valkey/link",
	"node/intake":                 "node/job node/fault node/store node/queue node/retry node/crashpoint",
	"node/worker":                 "node/job node/pace node/fault node/store node/dispatch node/events node/queue node/alarm node/retry node/crashpoint node/internal/jobmetrics node/internal/relay node/internal/llm",
	"node/proxy":                  "node/job node/egress node/dispatch node/events node/intake node/queue node/worker node/internal/relay",
	"node/agenda":                 "node/job node/store node/queue",
	"node/handoff":                "node/job node/store node/queue",
	"node/webhook":                "node/job node/pace node/store node/alarm node/retry",
	"node/drain":                  "node/job",
	"node/api":                    "internal/sdkerror node/internal/relay node/internal/via node/job node/fault node/store node/intake node/proxy node/events node/alarm node/socket node/internal/contentcoding cluster redirect websocket node/l8",
	"node/client":                 "node/job node/fault node/events node/l8",
	"node/internal/admission":     "node/admit node/intake node/job node/queue",
	"node/internal/cancellation":  "node/fault node/handoff node/job node/store",
	"node/internal/idempotency":   "node/intake node/job node/results node/store",
	"node/internal/membership": "node/internal/relay node/api node/egress node/fault node/handoff node/internal/outbound node/job node/queue node/store " +
		"cluster cluster/gossip cluster/valkey cluster/valkey/link websocket",
	"node/internal/jobmetrics": "node/job node/queue",
	"node/internal/outbound":   "node/egress",
	"node/internal/pool":       "node/api node/dispatch node/fault node/job node/pace node/queue node/worker",
	"node/internal/recovery":   "node/job node/queue node/store node/worker",
	"node/internal/runner":     "node/crashpoint node/dispatch node/handoff node/job node/pace node/queue node/store node/webhook node/worker node/internal/signing",
	"node/internal/keylookup":  "node/fault node/intake node/job node/store",
	"node/internal/lending":    "node/queue",
	"node/internal/targets":    "node/internal/lending node/api node/fault node/job node/pace node/queue node/store",
	"node/internal/tracing":    "node/job",
	"node/internal/via":        "node/events node/fault node/intake node/internal/classify node/internal/llm node/internal/relay node/job node/store node/worker",
	"node": "node/internal/via node/fault node/pace node/job node/egress node/admit node/inbound node/store node/store/pebblestore node/store/sqlitestore node/dispatch node/queue " +
		"node/events node/intake node/worker node/proxy node/agenda node/webhook node/api node/client node/drain node/handoff node/results " +
		"node/internal/admission node/internal/cancellation node/internal/idempotency node/internal/jobmetrics node/internal/membership node/internal/pool node/internal/outbound node/internal/recovery " +
		"node/internal/auth node/internal/console node/internal/crosssite node/internal/keylookup node/internal/lending node/internal/load node/internal/runner node/internal/spelling node/internal/targets " +
		"node/adapter node/internal/adapterhost node/internal/openapi " +
		"node/internal/schema node/internal/signing node/internal/tracing node/l8 " +
		"registry cluster cluster/gossip cluster/valkey cluster/valkey/link redirect redirect/fly " +
		"websocket websocket/transcript websocket/transcript/pebblelog websocket/transcript/valkeylog",
	// The web console.
	"node/internal/console": "",
	// The check of browser requests.
	"node/internal/crosssite": "cluster internal/sdkerror websocket/protocol",
	// The pilot.
	"cmd/aquifer/internal/pilot":        "cmd/aquifer/internal/inferencesim node",
	"cmd/aquifer/internal/inferencesim": "",
	// L8 and Standard Webhooks.
	"node/internal/discovery": "",
	"node/internal/signing":   "node/internal/discovery node/internal/l8crypto node/internal/outbound node/job node/l8",
	"node/internal/schema":    "node/dispatch node/fault node/internal/bodymem node/internal/discovery node/job node/l8 node/pace node/worker",
	"node/l8":                 "node/internal/l8crypto",
	"node/internal/l8crypto":  "",
	"node/nodetest":           "node node/adapter node/client node/job node/logbook cluster/gossip/gossiptest node/l8",
	// Adapters. Package node must not import node/mcp or node/a2a, so that only their users link the SDKs.
	"node/adapter":              "node/client",
	"node/internal/adapterhost": "node/adapter node/egress node/fault node/job",
	"node/internal/agentrpc":    "node/adapter node/client node/events node/fault node/internal/bodymem node/job",
	"node/mcp":                  "node/adapter node/client node/events node/fault node/job node/l8 node/internal/agentrpc node/internal/bodymem",
	"node/a2a":                  "node/adapter node/client node/egress node/events node/fault node/job node/internal/agentrpc node/internal/outbound",
	// The cluster packages do not depend on node.
	"cluster":                             "internal/sdkerror",
	"cluster/clustertest":                 "cluster",
	"cluster/gossip":                      "cluster",
	"cluster/gossip/gossiptest":           "",
	"cluster/valkey":                      "cluster cluster/valkey/link",
	"cluster/valkey/link":                 "",
	"cluster/valkey/valkeytest":           "",
	"cmd/aquifer":                         "cmd/aquifer/internal/pilot node node/a2a node/adapter node/mcp node/client node/events node/job node/fault websocket/client websocket/protocol node/l8",
	"cmd/aquifer-bench":                   "cmd/child cmd/commandline cmd/port node/client node/job node/l8",
	"cmd/aquifer-scenario":                "cmd/child cmd/commandline cmd/port node node/client node/job internal/flytest",
	"cmd/child":                           "",
	"cmd/commandline":                     "",
	"cmd/port":                            "",
	"redirect":                            "cluster redirect/internal/tour",
	"redirect/fly":                        "redirect",
	"internal/flytest":                    "",
	"redirect/internal/tour":              "",
	"websocket":                           "websocket/internal/bridge websocket/internal/scheduler websocket/internal/session websocket/internal/socket websocket/protocol websocket/transcript",
	"websocket/client":                    "websocket/protocol",
	"websocket/internal/bridge":           "websocket/internal/socket websocket/protocol",
	"websocket/internal/replay":           "websocket/protocol websocket/transcript",
	"websocket/internal/scheduler":        "",
	"websocket/internal/session":          "websocket/internal/replay websocket/internal/scheduler websocket/internal/socket websocket/protocol websocket/transcript",
	"websocket/internal/socket":           "websocket/protocol",
	"websocket/protocol":                  "",
	"websocket/transcript":                "websocket/protocol",
	"websocket/transcript/pebblelog":      "websocket/protocol websocket/transcript",
	"websocket/transcript/transcripttest": "websocket/protocol websocket/transcript",
	"websocket/transcript/valkeylog":      "cluster/valkey/link websocket/protocol websocket/transcript",
	"registry":                            "",
	"registry/registrytest":               "registry",
}

func TestImports(t *testing.T) {
	for _, p := range packages(t) {
		allowed, known := mayImport[p.name]
		if !known {
			t.Errorf("%s is not in the table of imports", p.name)
		}
		for _, imported := range p.imports {
			if !slices.Contains(strings.Fields(allowed+" internal/ratelog internal/private node/internal/route"), imported) {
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
		for part := range strings.SplitSeq(p.name, "/") {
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

func TestSizes(t *testing.T) {
	files := token.NewFileSet()
	for path, file := range sources(t, files) {
		if lines := files.File(file.Pos()).LineCount(); lines >= maxFileLines {
			t.Errorf("%s has %d lines", path, lines)
		}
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

// Package node holds only assembly and configuration. Logic belongs in a package under node/internal.
func TestNodePackageStaysSmall(t *testing.T) {
	const maxFiles = 21
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	files = slices.DeleteFunc(files, func(name string) bool {
		return strings.HasPrefix(name, "config") || strings.HasSuffix(name, "_test.go")
	})
	if len(files) > maxFiles {
		t.Errorf("package node has %d source files besides config*.go, want at most %d: %v", len(files), maxFiles, files)
	}
}
