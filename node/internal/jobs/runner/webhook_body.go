package runner

import (
	"bytes"
	"context"
	"io"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/webhook"
)

// outgoing is the body of one delivery attempt. A large one waits for its receiver in a file, and then needs no memory.
type outgoing struct {
	files *tempfile.Dir
	lease *dispatch.Lease

	file   *tempfile.Body
	memory []byte // if file is nil
}

// take moves the body out of c.
func (o *outgoing) take(c *webhook.Call) error {
	body, write := c.Body, c.WriteBody
	c.Body = nil // so that it can be collected once it is in a file
	c.WriteBody = nil
	if write == nil {
		o.keep(body)
		return nil
	}
	file, err := o.files.Store(nil)
	if err == nil && write(file) == nil {
		o.file = file
		o.lease.End()
		return nil
	}
	file.Release()
	var size byteCount // without room on disk, the lease keeps its memory
	if err := write(&size); err != nil {
		return err
	}
	buffer := bytes.NewBuffer(make([]byte, 0, size))
	err = write(buffer)
	o.memory = buffer.Bytes()
	return err
}

// byteCount is a writer that only counts.
type byteCount int

func (n *byteCount) Write(p []byte) (int, error) {
	*n += byteCount(len(p))
	return len(p), nil
}

// keep replaces the body.
func (o *outgoing) keep(body []byte) {
	o.file.Release()
	o.file = nil
	o.memory = body
	if len(body) > tempfile.SmallBytes {
		o.file, _ = o.files.Store(body) // without room on disk, the lease keeps its memory
	}
	if o.file != nil {
		o.memory = nil
		o.lease.End()
	}
}

// forms returns the body in one of the two forms of dispatch.Call.
func (o *outgoing) forms() ([]byte, *io.SectionReader) {
	if o.file == nil {
		return o.memory, nil
	}
	return nil, o.file.Reader()
}

// load reads the body from its file.
func (o *outgoing) load(ctx context.Context) ([]byte, error) {
	if err := o.lease.Take(ctx, o.file.Size()); err != nil {
		return nil, err
	}
	return o.file.Bytes()
}
