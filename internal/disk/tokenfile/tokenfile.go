// Package tokenfile parses and edits the files that list a node's tokens. Line endings or commas separate the entries, and # starts
// a comment. The node validates the entries.
package tokenfile

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
)

var comment = regexp.MustCompile(`(^|\s)#.*`)

// A File holds the lines of a token file.
type File []string

// An Entry is a token, or user=token.
type Entry struct {
	Text    string
	Line    int    // starts at 1
	Comment string // of its line, without the #
}

// Parse splits a file into lines. A blank file has none. Only a comment may have bytes that are not UTF-8, and an edit
// keeps them.
func Parse(data []byte) (File, error) {
	text, err := textfile.Decode(data)
	if err != nil || len(bytes.TrimSpace(text)) == 0 {
		return nil, err
	}
	file := File(strings.Split(strings.TrimRight(string(text), "\n"), "\n"))
	for _, e := range file.Entries() {
		if !utf8.ValidString(e.Text) {
			return nil, textfile.EncodingError{Line: e.Line}
		}
	}
	return file, nil
}

// Read parses the file at path.
func Read(path string) (File, error) {
	data, err := os.ReadFile(path) //nolint:gosec // the operator names the file
	if err != nil {
		return nil, err
	}
	file, err := Parse(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return file, nil
}

// Entries returns the entries in order.
func (f File) Entries() (entries []Entry) {
	for i, line := range f {
		items, remark := splitLine(line)
		remark = strings.ToValidUTF8(strings.Trim(remark, "# \t"), string(utf8.RuneError))
		for _, item := range items {
			entries = append(entries, Entry{Text: unquote(item), Line: i + 1, Comment: remark})
		}
	}
	return entries
}

// Without returns the file without the entries that have this text. A line that loses its last entry is dropped with its comment.
func (f File) Without(text string) (kept File) {
	isRemoved := func(item string) bool { return unquote(item) == text }
	for _, line := range f {
		items, remark := splitLine(line)
		switch others := slices.DeleteFunc(items, isRemoved); {
		case len(others) == len(items):
			kept = append(kept, line)
		case len(others) > 0:
			kept = append(kept, strings.Join(others, ", ")+remark)
		}
	}
	return kept
}

// Bytes returns the file in UTF-8. It is never blank, because a node takes a blank file for a failed write and keeps its old tokens.
func (f File) Bytes() []byte {
	text := strings.Join(f, "\n")
	if strings.TrimSpace(text) == "" {
		text = "# One token on each line."
	}
	return []byte(text + "\n")
}

func splitLine(line string) (items []string, remark string) {
	remark = comment.FindString(line)
	for item := range strings.SplitSeq(strings.TrimSuffix(line, remark), ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items, remark
}

func unquote(item string) string {
	for _, quote := range []string{`"`, `'`} {
		if rest, ok := strings.CutPrefix(item, quote); ok && strings.HasSuffix(rest, quote) {
			return strings.TrimSuffix(rest, quote)
		}
	}
	return item
}
