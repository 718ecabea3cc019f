package main

import (
	"io"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
)

// maxJobBytes bounds the memory for one job of a file. The node applies its own limit.
const maxJobBytes = 1 << 30

// jobFile reads the jobs of a file one at a time.
type jobFile struct {
	// unit is what the calls of next count: "line", or "job" if lines do not separate the jobs.
	unit string
	// next returns the text of the next job, which may be blank. At the end it returns io.EOF.
	next func() ([]byte, error)
}

// openJobFile recognizes the forms of textfile.NewValues, including the body of POST /jobs/batch.
func openJobFile(in io.Reader) (jobFile, error) {
	text, err := textfile.NewReader(in)
	if err != nil {
		return jobFile{}, err
	}
	jobs := textfile.NewValues(text, maxJobBytes, "jobs")
	if jobs.Lines() {
		return jobFile{"line", jobs.Next}, nil
	}
	return jobFile{"job", jobs.Next}, nil
}
