package node

import (
	"go/ast"
	"go/token"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/testkit/manual"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

func TestReferenceOfVariables(t *testing.T) {
	manual.Check(t, "settings.md", "variables", manual.WithLinks(Reference()))
	var hidden [][]string
	for _, s := range settings.Of(new(Config)) {
		if s.Hidden() {
			hidden = append(hidden, []string{manual.Code(s.Name), s.ShownDefault()})
		}
	}
	manual.Check(t, "migrate.md", "hidden settings", manual.Table(hidden, "Variable", "Default"))
}

func TestReferenceOfConstants(t *testing.T) {
	manual.Check(t, "api.md", "error classes", errorClasses(t))
	manual.Check(t, "api.md", "webhook states", constants(t, "job", "WebhookState", "State"))
	manual.Check(t, "api.md", "gap reasons", constants(t, "events", "GapReason", "Reason"))
	manual.Check(t, "api.md", "closing reasons", constants(t, "events", "ClosingReason", "Reason"))
	manual.Check(t, "api.md", "fallback reasons", constants(t, "internal/routes/proxy", "Reason", "Reason"))
}

func TestReferenceOfMetrics(t *testing.T) {
	usual := usualMetrics(t)
	manual.Check(t, "metrics.md", "metrics", metricsTable(usual))
	optional := declaredMetrics(t)
	for name := range usual {
		delete(optional, name)
	}
	manual.Check(t, "metrics.md", "optional metrics", metricsTable(optional))
}

// pages iterates over the paths and the texts of the pages in docs/.
func pages(t *testing.T) iter.Seq2[string, string] {
	t.Helper()
	top, _ := filepath.Glob("../docs/*.md") // the patterns are valid
	nested, _ := filepath.Glob("../docs/*/*.md")
	if len(nested) == 0 {
		t.Fatal("no pages found")
	}
	return func(yield func(string, string) bool) {
		for _, path := range slices.Concat(top, nested) {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if !yield(strings.TrimPrefix(filepath.ToSlash(path), "../"), string(text)) {
				return
			}
		}
	}
}

// Only the migration guide names a variable that does not exist, or one that the reference hides.
func TestPagesNameOnlyListedSettings(t *testing.T) {
	variable := regexp.MustCompile(`AQUIFER_[A-Z0-9_]*[A-Z0-9]`)
	listed := append(variable.FindAllString(Reference(), -1), "AQUIFER_SERVER", "AQUIFER_TOKEN", "AQUIFER_IMAGE") // read by clients and Compose
	for path, text := range pages(t) {
		for _, name := range variable.FindAllString(text, -1) {
			if path != "docs/reference/migrate.md" && !slices.Contains(listed, name) {
				t.Errorf("%s names %s, which docs/reference/settings.md does not list", path, name)
			}
		}
	}
}

func TestPagesAreShort(t *testing.T) {
	const maxWords = 2500
	for path, text := range pages(t) {
		if words := len(strings.Fields(text)); words > maxWords && !strings.HasPrefix(path, "docs/reference/") {
			t.Errorf("%s has %d words, and may have %d: move whole cases to a declaration or a package comment", path, words, maxWords)
		}
	}
}

func TestPagesNameNoRelease(t *testing.T) {
	release := regexp.MustCompile(`\bv\d+\.\d+\.\d+`)
	for path, text := range pages(t) {
		if name := release.FindString(text); name != "" {
			t.Errorf("%s names the release %s, which belongs in CHANGELOG.md", path, name)
		}
	}
}

// Each row of the guarantees names the test or the rule of the generated fleets that checks it.
func TestGuaranteesNameTheirTests(t *testing.T) {
	name := regexp.MustCompile(`Test\w+`)
	exists := map[string]bool{}
	for _, file := range Sources(t, token.NewFileSet()) {
		for _, declaration := range file.Decls {
			if function, ok := declaration.(*ast.FuncDecl); ok {
				exists[function.Name.Name] = true
			}
		}
	}
	rows := 0
	for line := range strings.Lines(maps.Collect(pages(t))["docs/operate/guarantees.md"]) {
		if !strings.HasPrefix(line, "| ") || strings.HasPrefix(line, "| When |") {
			continue
		}
		rows++
		tests := name.FindAllString(line, -1)
		if len(tests) == 0 && !strings.Contains(line, "Fleets: `") {
			t.Errorf("this row names no check: %s", line)
		}
		for _, test := range tests {
			if !exists[test] {
				t.Errorf("the guarantees name %s, which does not exist", test)
			}
		}
	}
	if rows == 0 {
		t.Error("the guarantees have no rows")
	}
}

// Clients, targets and receivers see these headers. Most of them need only an entry in the OpenAPI document.
func TestPagesNameEveryHeader(t *testing.T) {
	text := strings.Join(slices.Collect(maps.Values(maps.Collect(pages(t)))), "\n")
	const peersOnly = "X-Aqueduct-Credentials"
	header := regexp.MustCompile(`X-Aqueduct-([\w-]+\w)|aqueductPrefix ?\+ ?"([\w-]+)"`)
	for _, folder := range []string{"internal/api", "internal/apiwire", "internal/worker/webhook", "internal/dispatch"} {
		files, _ := filepath.Glob(folder + "/*.go") // the pattern is valid
		if len(files) == 0 {
			t.Errorf("%s has no sources", folder)
		}
		for _, path := range slices.DeleteFunc(files, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
			source, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range header.FindAllStringSubmatch(string(source), -1) {
				if name := "X-Aqueduct-" + m[1] + m[2]; name != peersOnly && !strings.Contains(text, name) {
					t.Errorf("no page describes %s of %s", name, path)
				}
			}
		}
	}
}

// Every relative link in the documents points to an existing file and heading.
func TestLinks(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]*))?\)`)
	found := 0
	var files []string
	for _, pattern := range []string{"../*.md", "../*/*.md", "../*/*/*.md"} {
		matches, _ := filepath.Glob(pattern) // the pattern is valid
		files = append(files, matches...)
	}
	for _, from := range files {
		text, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range link.FindAllStringSubmatch(string(text), -1) {
			found++
			to := from
			if m[1] != "" {
				to = filepath.Join(filepath.Dir(from), m[1])
			}
			target, err := os.ReadFile(to)
			if err != nil || m[2] != "" && !slices.Contains(manual.Anchors(string(target)), m[2]) {
				t.Errorf("%s: broken link %s: %v", from, m[0], err)
			}
		}
	}
	if found < 20 {
		t.Errorf("only %d links found", found)
	}
}
