package settings

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode/utf16"
)

var (
	lineEnding = regexp.MustCompile(`\r\n|\r|\n`)
	comment    = regexp.MustCompile(`(^|\s)#.*`)
)

// readTokenFile returns the entries of a file, which line endings or commas separate.
//
// A blank file is an error, because a failed write leaves one behind. A file with only a comment lists no token.
func readTokenFile(setting, path string) (entries []tokenEntry, err error) {
	data, err := os.ReadFile(path) //nolint:gosec // the operator names the file
	if err != nil {
		return nil, err
	}
	text := decodeText(data)
	if strings.TrimSpace(text) == "" {
		return nil, fmt.Errorf("%s is empty; to list no token, write a line that starts with #", path)
	}
	for i, line := range lineEnding.Split(text, -1) {
		for _, entry := range splitList(comment.ReplaceAllString(line, "")) {
			entry, _ = unquote(entry)
			entries = append(entries, tokenEntry{text: entry, setting: setting, position: fmt.Sprintf("the token on line %d", i+1)})
		}
	}
	return entries, nil
}

// decodeText returns the text of a file without its byte order mark. It decodes the UTF-16 that Windows PowerShell writes.
func decodeText(data []byte) string {
	encoded, isUTF16 := bytes.CutPrefix(data, []byte("\xff\xfe"))
	if !isUTF16 || len(encoded)%2 != 0 {
		return strings.TrimPrefix(string(data), "\ufeff")
	}
	var units []uint16
	for pair := range slices.Chunk(encoded, 2) {
		units = append(units, binary.LittleEndian.Uint16(pair))
	}
	return string(utf16.Decode(units))
}
