// Package tempfile creates files for data that does not fit in memory and must not outlive the process.
package tempfile

import (
	"errors"
	"os"
)

// Create returns an empty, unlinked file on the file system of dir. Closing the file or ending the process frees its space. An
// empty dir means os.TempDir, which may be in memory.
func Create(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, ".aquifer-temp-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
