//go:build unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/disk/tokenfile"
)

func TestEditKeepsACommentThatIsNotUTF8(t *testing.T) {
	const old = "one # Jos\xe9\n"
	path := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(path, []byte(old), 0o600); err != nil {
		t.Fatal(err)
	}
	err := editTokenFile(path, func(f tokenfile.File) tokenfile.File { return append(f, "two") })
	if got, _ := os.ReadFile(path); string(got) != old+"two\n" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestConcurrentEditsOfATokenFileAllReachItsOtherLinks(t *testing.T) {
	path, link := filepath.Join(t.TempDir(), "tokens"), filepath.Join(t.TempDir(), "link")
	if err := os.WriteFile(path, []byte("\xff\xfea\x00"), 0o600); err != nil { // UTF-16, without a line ending
		t.Fatal(err)
	}
	if err := os.Link(path, link); err != nil {
		t.Fatal(err)
	}
	var edits sync.WaitGroup
	for i := range 20 {
		edits.Go(func() {
			if err := editTokenFile(path, func(f tokenfile.File) tokenfile.File { return append(f, fmt.Sprint(i)) }); err != nil {
				t.Error(err)
			}
		})
	}
	edits.Wait()
	data, _ := os.ReadFile(link)
	file, _ := tokenfile.Parse(data)
	if entries := file.Entries(); len(entries) != 21 || entries[0].Text != "a" {
		t.Errorf("the file has %q", data)
	}
}
