package node

import (
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

var update = flag.Bool("update", false, "rewrite the generated tables in docs/")

// manual returns the paths of the pages for users, relative to docs/.
func manual() []string {
	pages, _ := fs.Glob(os.DirFS("../docs"), "*/*.md") // the pattern is valid
	return slices.DeleteFunc(pages, func(page string) bool { return strings.HasPrefix(page, "internals/") })
}

// The tables of settings, constants and metrics match the code that they are generated from.
func TestReferenceIsGenerated(t *testing.T) {
	for _, part := range []struct{ page, name, want string }{
		{"reference/settings.md", "configuration", strings.ReplaceAll(Reference(), "### ", "## ")},
		{"guides/retries.md", "error classes", errorClasses(t)},
		{"guides/webhooks.md", "webhook states", constants(t, fileDeclaring(t, "job", "WebhookState"), "WebhookState", "State")},
		{"guides/results.md", "gap reasons", constants(t, fileDeclaring(t, "events", "GapReason"), "GapReason", "Reason")},
		{"guides/results.md", "closing reasons", constants(t, fileDeclaring(t, "events", "ClosingReason"), "ClosingReason", "Reason")},
		{"guides/proxy.md", "fallback reasons", constants(t, fileDeclaring(t, "internal/routes/proxy", "Reason"), "Reason", "Reason")},
		{"reference/metrics.md", "metrics", metricsTable(t)},
	} {
		page := readPage(t, part.page)
		text := replacePart(t, page, part.name, part.want)
		if text == page {
			continue
		}
		if !*update {
			t.Errorf("the table of %s in docs/%s is stale: run go test ./node -run Reference -update", part.name, part.page)
			continue
		}
		if err := os.WriteFile(filepath.Join("../docs", part.page), []byte(text), 0o644); err != nil { //nolint:gosec // a document
			t.Fatal(err)
		}
	}
}

// Every AQUIFER_ variable that the reference mentions exists, except for those that the migration guide lists as missing.
func TestReferenceNamesOptionsThatExist(t *testing.T) {
	option := regexp.MustCompile(`AQUIFER_[A-Z_]*[A-Z]`)
	known := append(option.FindAllString(Reference(), -1), "AQUIFER_SERVER", "AQUIFER_TOKEN", "AQUIFER_IMAGE") // read by clients and Compose
	missing := []string{"AQUIFER_WS_EXPORT", "AQUIFER_RECOVERY_PAGE_SIZE"}
	for _, page := range manual() {
		for _, name := range option.FindAllString(readPage(t, page), -1) {
			if page == "guides/migrate.md" && slices.Contains(missing, name) {
				continue
			}
			if !slices.Contains(known, name) {
				t.Errorf("docs/%s: there is no setting %s", page, name)
			}
		}
	}
}

// readPage returns the text of a page in docs/.
func readPage(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("../docs", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// fileDeclaring returns the path of the file in dir that declares a string type.
func fileDeclaring(t *testing.T, dir, typeName string) string {
	t.Helper()
	paths, _ := filepath.Glob(dir + "/*.go") // the pattern is valid
	for _, path := range paths {
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(source), "\ntype "+typeName+" string") {
			return path
		}
	}
	t.Fatalf("package %s does not declare %s", dir, typeName)
	return ""
}

// replacePart returns the document with text between the markers of the named part.
func replacePart(t *testing.T, document, name, text string) string {
	t.Helper()
	begin, end := "<!-- "+name+": go test ./node -run Reference -update -->\n", "<!-- end of "+name+" -->"
	head, rest, opened := strings.Cut(document, begin)
	_, tail, closed := strings.Cut(rest, end)
	if !opened || !closed {
		t.Fatalf("the page has no markers for the table of %s", name)
	}
	return head + begin + text + "\n" + end + tail
}

// rowsOf returns the cells of the table that has the given header row on a page.
func rowsOf(t *testing.T, page, heading string) (rows [][]string) {
	t.Helper()
	_, rest, ok := strings.Cut(readPage(t, page), heading+"\n")
	if !ok {
		t.Fatalf("docs/%s has no table %q", page, heading)
	}
	for line := range strings.Lines(rest) {
		if !strings.HasPrefix(line, "|") {
			break
		}
		if strings.HasPrefix(line, "|---") {
			continue
		}
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), "|")
		for i, c := range cells {
			cells[i] = strings.TrimSpace(c)
		}
		rows = append(rows, cells)
	}
	return rows
}

// The table of errors matches the one in the doc comment of package api. A test in that package checks the comment against real responses.
func TestReferenceOfErrors(t *testing.T) {
	doc, err := os.ReadFile("internal/api/doc.go")
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string][]string{}
	for _, cells := range rowsOf(t, "reference/errors.md", "| Status | Kind | Cause | Other fields and headers |") {
		rows[strings.Trim(cells[1], "`")] = cells
	}
	if len(rows) != len(fault.Kinds()) {
		t.Errorf("there are %d rows and %d kinds", len(rows), len(fault.Kinds()))
	}
	for _, kind := range fault.Kinds() {
		m := regexp.MustCompile(`(?m)^//\t` + kind.String() + ` +(\d{3})(.*)$`).FindStringSubmatch(string(doc))
		if m == nil {
			t.Fatalf("package api documents no status for %s", kind)
		}
		row := rows[kind.String()]
		if len(row) != 4 || row[0] != m[1] {
			t.Errorf("%s has status %s; the row is %q", kind, m[1], row)
			continue
		}
		for _, mark := range regexp.MustCompile(`[a-z]+_[a-z]+|[A-Z][a-z]+(-[A-Za-z]+)+|connection closes`).FindAllString(m[2], -1) {
			if !strings.Contains(row[3], mark) {
				t.Errorf("the row of %s lacks %s: %q", kind, mark, row)
			}
		}
	}
}

// The table of events lists the JSON keys of each event's data.
func TestReferenceOfEvents(t *testing.T) {
	data := map[string]any{
		events.NameProxyFallback: events.ProxyFallbackData{},
		events.NameQueued:        events.QueuedData{}, events.NameDispatching: events.DispatchingData{},
		events.NamePosition: events.PositionData{}, events.NameRetrying: events.RetryingData{},
		events.NameCompleted: events.CompletedData{}, events.NameFailed: events.FailedData{},
		events.NameGap: events.GapData{}, events.NameClosing: events.ClosingData{},
	}
	rows := map[string]string{}
	for _, cells := range rowsOf(t, "guides/results.md", "| Event | `id` | Data keys | Sent when |") {
		rows[strings.Trim(cells[0], "`")] = cells[2]
	}
	if len(rows) != len(data) {
		t.Errorf("there are %d rows and %d events", len(rows), len(data))
	}
	for name, d := range data {
		want := "`" + strings.Join(keysOf(reflect.TypeOf(d)), "`, `") + "`"
		if rows[name] != want {
			t.Errorf("%s has the keys %s, but the table lists %s", name, want, rows[name])
		}
	}
}

// The description of the breaker field lists every kind and every reason.
func TestReferenceOfBreakers(t *testing.T) {
	var row string
	for _, cells := range rowsOf(t, "reference/pacing.md", "| Target field | Meaning |") {
		if cells[0] == "`breaker`" {
			row = cells[1]
		}
	}
	words := []string{pace.BreakerClosed.String()}
	for _, kind := range pace.BreakerKinds() {
		words = append(words, kind.String())
	}
	for r := pace.BreakerReason(0); r.String() != "unknown"; r++ {
		words = append(words, r.String())
	}
	for _, word := range words {
		if !strings.Contains(row, "`"+word+"`") {
			t.Errorf("the row lacks %s: %q", word, row)
		}
	}
}

// keysOf returns the JSON names of a struct's fields, sorted.
func keysOf(s reflect.Type) (keys []string) {
	for f := range s.Fields() {
		if f.Anonymous {
			keys = append(keys, keysOf(f.Type)...)
			continue
		}
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		keys = append(keys, name)
	}
	slices.Sort(keys)
	return keys
}

// The reference mentions every JSON key and every header of the API.
func TestReferenceIsComplete(t *testing.T) {
	mentioned := map[string]bool{} // the names in quotes or backticks, or before a colon
	mention := regexp.MustCompile("[`\" \n]([\\w-]+)[`\":]")
	for _, page := range manual() {
		for _, m := range mention.FindAllStringSubmatch(readPage(t, page), -1) {
			mentioned[m[1]] = true
		}
	}
	names := map[string]string{} // maps each name to the source file that uses it
	for _, pattern := range []string{"internal/api/*.go", "internal/apiwire/*.go", "internal/worker/webhook/*.go", "internal/dispatch/*.go", "job/decode.go", "job/text.go"} {
		files, err := filepath.Glob(pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %d files, %v", pattern, len(files), err)
		}
		for _, path := range files {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			source, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range regexp.MustCompile(`json:"(\w+)|(X-Aqueduct-[\w-]+\w)|aqueduct ?\+ ?"([\w-]+)"`).FindAllStringSubmatch(string(source), -1) {
				switch {
				case m[1] != "":
					names[m[1]] = path
				case m[2] != "":
					names[m[2]] = path
				case m[3] != "":
					names["X-Aqueduct-"+m[3]] = path
				}
			}
		}
	}
	for name, path := range names {
		if !mentioned[name] {
			t.Errorf("%s of %s is not described", name, path)
		}
	}
	if len(names) < 60 {
		t.Errorf("only %d names found", len(names))
	}
}

// Every relative link in the documents points to an existing file and heading.
func TestLinks(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]*))?\)`)
	found := 0
	var pages []string
	for _, pattern := range []string{"../*.md", "../*/*.md", "../*/*/*.md"} {
		matches, _ := filepath.Glob(pattern) // the pattern is valid
		pages = append(pages, matches...)
	}
	for _, from := range pages {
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
			if err != nil || m[2] != "" && !slices.Contains(anchors(string(target)), m[2]) {
				t.Errorf("%s: broken link %s: %v", from, m[0], err)
			}
		}
	}
	if found < 20 {
		t.Errorf("only %d links found", found)
	}
}

// anchors returns the link fragments of a document's headings.
func anchors(document string) (list []string) {
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(document, -1) {
		heading := regexp.MustCompile(`[^a-z0-9 _-]`).ReplaceAllString(strings.ToLower(m[1]), "")
		list = append(list, strings.ReplaceAll(heading, " ", "-"))
	}
	return list
}
