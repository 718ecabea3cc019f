package runner

import (
	"context"
	"io"

	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/tempfile"
)

// outgoing is the body of one delivery attempt. A large one waits for its receiver in a file, and then needs no memory.
type outgoing struct {
	files *tempfile.Dir
	lease *dispatch.Lease

	file   *tempfile.Body
	memory []byte // if file is nil
}

// keep takes the body of the next request, and returns it in one of the two forms of dispatch.Call.
func (o *outgoing) keep(body []byte) ([]byte, *io.SectionReader) {
	o.file.Release()
	o.file = nil
	if len(body) > tempfile.SmallBytes {
		o.file, _ = o.files.Store(body) // without room on disk, the lease keeps its memory
	}
	if o.file == nil {
		o.memory = body
		return body, nil
	}
	o.lease.End()
	return nil, o.file.Reader()
}

// reload returns the body of the latest request. Only an unencrypted delivery is sent again, so that is the original.
func (o *outgoing) reload(ctx context.Context) ([]byte, error) {
	if o.file == nil {
		return o.memory, nil
	}
	if err := o.lease.Take(ctx, o.file.Size()); err != nil {
		return nil, err
	}
	return o.file.Bytes()
}
