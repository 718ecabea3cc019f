// Package manual checks the generated parts of the pages in docs/reference, and rewrites them for make generate.
//
// A test named TestReference… builds the text of a part from its declarations, and passes it to Check. On the page, the part stands
// between the comments <!-- NAME: make generate --> and <!-- end of NAME -->.
package manual

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the generated parts of the pages in docs/reference")

// Check fails the test unless the named part of a page in docs/reference has this text. With -update, it rewrites the part instead.
func Check(t *testing.T, page, part, text string) {
	t.Helper()
	path := filepath.Join(moduleRoot(t), "docs", "reference", page)
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	begin, end := "<!-- "+part+": make generate -->\n", "<!-- end of "+part+" -->"
	head, rest, opened := strings.Cut(string(data), begin)
	current, tail, closed := strings.Cut(rest, end)
	text = "\n" + strings.TrimSpace(text) + "\n\n"
	switch {
	case !opened || !closed:
		t.Errorf("docs/reference/%s has no markers for the part %q", page, part)
	case current == text:
	case !*update:
		t.Errorf("the part %q of docs/reference/%s is stale: run make generate", part, page)
	default:
		if err := os.WriteFile(path, []byte(head+begin+text+end+tail), 0o644); err != nil { //nolint:gosec // a document
			t.Fatal(err)
		}
	}
}

func moduleRoot(t *testing.T) string {
	t.Helper()
	for dir := "."; len(dir) < 100; dir = filepath.Join(dir, "..") {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	t.Fatal("the test runs outside a module")
	return ""
}

// Table returns a Markdown table, followed by an empty line. It returns "" if there are no rows.
func Table(rows [][]string, heading ...string) string {
	if len(rows) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("| " + strings.Join(heading, " | ") + " |\n" + strings.Repeat("|---", len(heading)) + "|\n")
	for _, row := range rows {
		for _, cell := range row {
			words := append([]string{"|"}, strings.Fields(strings.ReplaceAll(cell, "|", `\|`))...)
			b.WriteString(strings.Join(words, " ") + " ")
		}
		b.WriteString("|\n")
	}
	return b.String() + "\n"
}

// Code returns the words as a comma-separated list of code spans.
func Code(words ...string) string {
	if len(words) == 0 {
		return ""
	}
	return "`" + strings.Join(words, "`, `") + "`"
}

var pagePath = regexp.MustCompile(`docs/([a-z]+/([a-z-]+)\.md(?:#([a-z0-9-]+))?)`)

// WithLinks turns each path such as docs/guides/jobs.md into a link from a page in docs/reference.
// The link's text is the name of the section, or else of the page.
func WithLinks(text string) string {
	return pagePath.ReplaceAllStringFunc(text, func(path string) string {
		m := pagePath.FindStringSubmatch(path)
		return "[" + strings.ReplaceAll(cmp.Or(m[3], m[2]), "-", " ") + "](../" + m[1] + ")"
	})
}

var (
	headingLine = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation = regexp.MustCompile(`[^a-z0-9 _-]`)
)

// Anchor returns the link fragment of a heading, which is the same on GitHub and on the site.
func Anchor(heading string) string {
	return strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}

// Anchors returns the link fragments of a page's headings.
func Anchors(page string) (list []string) {
	for _, m := range headingLine.FindAllStringSubmatch(page, -1) {
		list = append(list, Anchor(m[1]))
	}
	return list
}
