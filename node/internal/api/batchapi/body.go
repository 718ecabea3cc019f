package batchapi

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// A transfer may take any time, but the client must send or take each chunkBytes within chunkTimeout.
const (
	chunkBytes   = 64 << 10
	chunkTimeout = time.Minute
)

// download responds with the body that write produces. An error within the first chunk leaves the response unwritten. A later one
// aborts the connection, so that the client cannot mistake a part for the whole.
func download(w http.ResponseWriter, contentType string, write func(io.Writer) error) (int, error) {
	out := &responseBody{header: w.Header(), contentType: contentType, client: httpcopy.NewWriter(w, chunkTimeout)}
	buffered := bufio.NewWriterSize(out, chunkBytes)
	err := write(buffered)
	if err == nil {
		out.start()
		err = buffered.Flush()
	}
	if !out.started {
		return 0, err
	}
	if err != nil {
		out.client.Abort()
	}
	return http.StatusOK, err
}

// responseBody starts a response with its first byte.
type responseBody struct {
	header      http.Header
	contentType string
	client      *httpcopy.Writer
	started     bool
}

func (b *responseBody) start() {
	if !b.started {
		b.started = true
		b.header.Set("Content-Type", b.contentType)
		b.client.WriteHead(http.StatusOK, -1, nil)
	}
}

func (b *responseBody) Write(p []byte) (int, error) {
	b.start()
	if err := b.client.Send(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// timedBody reads a request's body, and fails if the client stalls.
type timedBody struct {
	body io.Reader
	conn *http.ResponseController
	due  int // the bytes to read before the deadline is extended
}

func newTimedBody(w http.ResponseWriter, body io.Reader) *timedBody {
	return &timedBody{body: body, conn: http.NewResponseController(w)}
}

// Read ignores the errors of deadlines, because a transport without them has no slow clients.
func (b *timedBody) Read(p []byte) (int, error) {
	if b.due <= 0 {
		b.due = chunkBytes
		_ = b.conn.SetReadDeadline(time.Now().Add(chunkTimeout))
	}
	n, err := b.body.Read(p)
	b.due -= n
	if errors.Is(err, io.EOF) {
		b.stop()
	}
	return n, err
}

// stop removes the deadline. Once the body has been read, an expired one would cancel the request's context.
func (b *timedBody) stop() { _ = b.conn.SetReadDeadline(time.Time{}) }

// decode returns the content of a body that may have a Content-Encoding. Reading fails once either has more than limit bytes.
func (c *Call) decode(body io.Reader, limit int64) (io.Reader, error) {
	header := c.r.Header
	body = http.MaxBytesReader(nil, io.NopCloser(body), limit)
	codings := contentcoding.Of(header)
	if len(codings) == 0 {
		return body, nil
	}
	if err := c.memory.Add(contentcoding.WindowBytes(codings)); err != nil {
		return nil, err
	}
	content, err := contentcoding.NewReader(body, codings)
	if err != nil {
		return nil, invalid("the body cannot be decoded with Content-Encoding %.64q: %v", header.Get("Content-Encoding"), err)
	}
	return http.MaxBytesReader(nil, io.NopCloser(content), limit), nil
}

// bodyFault converts an error from reading a request's body. tooLarge is the fault for a body past its limit.
func bodyFault(err, tooLarge error) error {
	_, isFault := errors.AsType[*fault.Error](err)
	_, isTooLarge := errors.AsType[*http.MaxBytesError](err)
	switch {
	case isFault:
		return err
	case isTooLarge:
		return tooLarge
	case errors.Is(err, os.ErrDeadlineExceeded):
		return invalid("the body must arrive at %d KiB a minute or faster", chunkBytes>>10)
	default:
		return invalid("the body could not be read: %.200v", err)
	}
}

// recording keeps the start of a body, so that it can be read again. All but its first chunkBytes are in a temporary file.
type recording struct {
	dir      string
	hasRoom  func(bytes int64) error // returns a fault if the volume of dir is too full
	head     []byte
	tail     *os.File
	tailSize int64
}

func (r *recording) Write(p []byte) (n int, err error) {
	if r.tail == nil && len(r.head)+len(p) <= chunkBytes {
		r.head = append(r.head, p...)
		return len(p), nil
	}
	if err := r.hasRoom(int64(len(p))); err != nil {
		return 0, err
	}
	if r.tail == nil {
		r.tail, err = tempfile.Create(r.dir)
	}
	if err == nil {
		n, err = r.tail.Write(p)
		r.tailSize += int64(n)
	}
	if err != nil {
		return n, fault.Wrap(fault.Unavailable, err, "the node could not write the upload to its disk")
	}
	return n, nil
}

func (r *recording) reader() io.Reader {
	if r.tail == nil {
		return bytes.NewReader(r.head)
	}
	return io.MultiReader(bytes.NewReader(r.head), io.NewSectionReader(r.tail, 0, r.tailSize))
}

func (r *recording) close() {
	if r.tail != nil {
		_ = r.tail.Close() // the content is no longer needed
	}
}
