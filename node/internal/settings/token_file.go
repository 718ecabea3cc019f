package settings

import (
	"fmt"

	"github.com/aquifer-fleet/aquifer/internal/disk/tokenfile"
)

// readTokenFile returns the entries of a file.
//
// A blank file is an error, because a failed write leaves one behind. A file with only a comment lists no token.
func readTokenFile(setting, path string) (entries []tokenEntry, err error) {
	file, err := tokenfile.Read(path)
	if err != nil {
		return nil, err
	}
	if len(file) == 0 {
		return nil, fmt.Errorf("%s is empty; to list no token, write a line that starts with #", path)
	}
	for _, e := range file.Entries() {
		entries = append(entries, tokenEntry{text: e.Text, setting: setting, position: fmt.Sprintf("the token on line %d", e.Line)})
	}
	return entries, nil
}
