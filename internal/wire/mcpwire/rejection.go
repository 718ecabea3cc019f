package mcpwire

import (
	"bytes"
	"encoding/json/v2"
	"io"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
)

const (
	// invalidParams is the JSON-RPC code with which a server rejects a handle that it has not issued.
	invalidParams = -32602
	// maxRejectionBytes is how much of a response RejectsHandle reads.
	maxRejectionBytes = 2 << 10
)

// RejectsHandle reports whether a 200 begins with the error for an unknown handle. It waits for the first message or
// keep-alive comment. The body can still be read from its start.
func RejectsHandle(resp *http.Response) bool {
	if resp.StatusCode != http.StatusOK || resp.Body == http.NoBody {
		return false
	}
	isStream := strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream")
	start := &peeked{ReadCloser: resp.Body}
	resp.Body = start
	var content bytes.Buffer
	message, found := []byte(nil), false
	for buf := make([]byte, maxRejectionBytes); !found && start.err == nil && len(start.read) < len(buf); {
		var n int
		n, start.err = start.ReadCloser.Read(buf[len(start.read):])
		start.read = buf[:len(start.read)+n]
		content.Reset()
		_, _ = contentcoding.Decode(&content, start.read, contentcoding.Of(resp.Header), maxRejectionBytes) // a part fails
		if message = content.Bytes(); isStream {
			message, found = firstEvent(message)
		}
	}
	var m struct {
		Error struct {
			Code int `json:"code"`
		} `json:"error"`
	}
	return json.Unmarshal(message, &m) == nil && m.Error.Code == invalidParams
}

// firstEvent returns the first data of a stream. found is also set if a comment precedes that.
func firstEvent(stream []byte) (data []byte, found bool) {
	for line := range bytes.Lines(stream) {
		data, isData := bytes.CutPrefix(line, []byte("data:"))
		if line[0] == ':' || isData && len(bytes.TrimSpace(data)) > 0 {
			return data, line[len(line)-1] == '\n'
		}
	}
	return nil, false
}

// peeked is a body whose start has been read ahead.
type peeked struct {
	io.ReadCloser
	read []byte
	err  error // follows read
}

// Read implements io.Reader.
func (b *peeked) Read(p []byte) (int, error) {
	n := copy(p, b.read)
	b.read = b.read[n:]
	switch {
	case len(b.read) > 0:
		return n, nil
	case n > 0 || b.err != nil:
		return n, b.err
	}
	return b.ReadCloser.Read(p)
}
