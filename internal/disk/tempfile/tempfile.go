// Package tempfile creates files for data that does not fit in memory and must not outlive the process.
//
// The files of large bodies take at most a quarter of the space that would be free without them, and a descriptor
// each. Beyond that, a body stays in memory. If memory runs out too, the node does not repeat the request:
//
//   - A job's response waits for memory until the attempt's timeout. The job then fails with result_lost.
//   - A relayed or streamed response waits for at most 4 s. Its client gets all of it, but its result is truncated.
//   - The line of a batch fails.
//   - A stream's last event is never cut. It keeps its response's memory until its clients have read it.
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
