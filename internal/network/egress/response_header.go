package egress

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
)

var headerEnd = []byte("\r\n\r\n")

// readResponse is http.ReadResponse with a fast path for simple headers; see parseSimpleHeader.
func readResponse(in *bufio.Reader, req *http.Request) (*http.Response, error) {
	_, err := in.Peek(1)
	switch {
	case err == io.EOF:
		return nil, io.ErrUnexpectedEOF
	case err != nil:
		return nil, err
	case req == nil:
		if resp := parseSimpleHeader(in); resp != nil {
			return resp, nil
		}
	}
	return http.ReadResponse(in, req)
}

// peekHead waits for the header of the next response, and returns as much of it as fits into the buffer. A part of the body may follow.
func peekHead(in *bufio.Reader) ([]byte, error) {
	for {
		head, _ := in.Peek(in.Buffered())
		if len(head) == in.Size() || bytes.Contains(head, []byte("\n\r\n")) || bytes.Contains(head, []byte("\n\n")) {
			return head, nil
		}
		if _, err := in.Peek(len(head) + 1); err == io.EOF {
			return nil, io.ErrUnexpectedEOF
		} else if err != nil {
			return nil, err
		}
	}
}

// parseSimpleHeader parses the common kind of response several times faster than net/http, with the same result. The header
// must be fully buffered, have a Content-Length, repeat no field and contain no field that needs special handling. For any
// other response it consumes nothing and returns nil.
func parseSimpleHeader(in *bufio.Reader) *http.Response {
	buffered, _ := in.Peek(in.Buffered())
	end := bytes.Index(buffered, headerEnd)
	if end < 0 {
		return nil
	}
	line, fields, _ := strings.Cut(string(buffered[:end+len("\r\n")]), "\r\n")
	resp := parseSimpleStatus(line)
	if resp == nil || !readFields(resp, fields) {
		return nil
	}
	_, _ = in.Discard(end + len(headerEnd))
	if resp.Body = http.NoBody; resp.ContentLength > 0 {
		resp.Body = &fixedLengthBody{in, resp.ContentLength}
	}
	return resp
}

// parseSimpleStatus parses an HTTP/1.1 status line. It returns nil if the line is unusual or the status allows no body.
func parseSimpleStatus(line string) *http.Response {
	const proto = "HTTP/1.1"
	status, ok := strings.CutPrefix(line, proto+" ")
	if !ok || len(status) < 3 || len(status) > 3 && status[3] != ' ' || strings.IndexByte(status, '\n') >= 0 {
		return nil
	}
	code, err := strconv.ParseUint(status[:3], 10, 10)
	if err != nil || code < http.StatusOK || code == http.StatusNoContent || code == http.StatusNotModified {
		return nil
	}
	return &http.Response{Status: status, StatusCode: int(code), Proto: proto, ProtoMajor: 1, ProtoMinor: 1}
}

// readFields parses header lines into resp. It returns false if the fast path cannot handle them.
func readFields(resp *http.Response, lines string) bool {
	n := strings.Count(lines, "\n")
	resp.Header, resp.ContentLength = make(http.Header, n), -1
	values := make([]string, n) // one for each field
	for lines != "" {
		var line string
		line, lines, _ = strings.Cut(lines, "\r\n")
		name, value, ok := strings.Cut(line, ":")
		if !ok || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return false
		}
		name, value = http.CanonicalHeaderKey(name), strings.Trim(value, " \t")
		if _, twice := resp.Header[name]; twice || !applySimpleField(resp, name, value) {
			return false
		}
		values[0] = value
		resp.Header[name], values = values[:1:1], values[1:]
	}
	return resp.ContentLength >= 0
}

// applySimpleField records a field's effect on resp. It returns false if the field needs net/http's parser.
func applySimpleField(resp *http.Response, name, value string) bool {
	switch name {
	case "Content-Length":
		length, err := strconv.ParseUint(value, 10, 63)
		resp.ContentLength = int64(length)
		return err == nil
	case "Connection":
		return value == "keep-alive"
	case "Transfer-Encoding", "Trailer", "Pragma": // net/http derives Cache-Control from Pragma
		return false
	default:
		return true
	}
}

// fixedLengthBody reads a body that has a Content-Length.
type fixedLengthBody struct {
	in   *bufio.Reader
	left int64
}

// Close does nothing, because the exchange releases the connection.
func (m *fixedLengthBody) Close() error { return nil }

// Read returns io.EOF together with the last bytes.
func (m *fixedLengthBody) Read(p []byte) (int, error) {
	if m.left == 0 {
		return 0, io.EOF
	}
	n, err := m.in.Read(p[:min(int64(len(p)), m.left)])
	m.left -= int64(n)
	switch {
	case err == io.EOF && m.left > 0: // the body is shorter than its Content-Length
		err = io.ErrUnexpectedEOF
	case err == nil && m.left == 0:
		err = io.EOF
	}
	return n, err
}
