package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http/httputil"
	"slices"
	"strconv"
)

// maxBody limits the size of a message body. The harness never sends more.
const maxBody = 16 << 20

var errFraming = errors.New("message has no Content-Length framing")

// message holds the parts of an HTTP/1.1 request or response that the harness needs. It is reused, so its contents are valid only
// until the next read.
//
// The harness shares CPUs with the system under test. net/http would cost about 55 µs per job, and this parser costs about a third of
// that. A request must have Content-Length framing, which a job's request always uses.
type message struct {
	start   []byte // request or status line
	body    []byte
	job     uint64 // of X-Aqueduct-Job-Id
	attempt uint16 // of X-Aqueduct-Attempt
	last    bool   // Connection: close

	length  int
	chunked bool
}

func (m *message) read(r *bufio.Reader) error {
	line, err := readLine(r)
	if err != nil {
		return err
	}
	m.start = append(m.start[:0], line...)
	m.job, m.attempt, m.last, m.length, m.chunked = 0, 0, false, 0, false
	for {
		line, err := readLine(r)
		if err != nil {
			return unexpected(err)
		}
		if len(line) == 0 {
			break
		}
		if err := m.header(line); err != nil {
			return err
		}
	}
	if m.chunked {
		return m.readChunks(r)
	}
	m.body = slices.Grow(m.body[:0], m.length)[:m.length]
	if _, err := io.ReadFull(r, m.body); err != nil {
		return unexpected(err)
	}
	return nil
}

// readChunks reads the chunked body of a response without trailers.
func (m *message) readChunks(r *bufio.Reader) error {
	if !bytes.HasPrefix(m.start, []byte("HTTP/")) {
		return errFraming
	}
	body := bytes.NewBuffer(m.body[:0])
	_, err := body.ReadFrom(io.LimitReader(httputil.NewChunkedReader(r), maxBody))
	if m.body = body.Bytes(); err == nil {
		_, err = readLine(r)
	}
	return unexpected(err)
}

func (m *message) header(line []byte) error {
	name, value, found := bytes.Cut(line, []byte(":"))
	if !found {
		return fmt.Errorf("header line without a colon: %q", line)
	}
	value = bytes.TrimSpace(value)
	switch {
	case is(name, "Content-Length"):
		n, err := strconv.Atoi(string(value))
		if err != nil || n < 0 || n > maxBody {
			return fmt.Errorf("content length %q is not between 0 and %d", value, maxBody)
		}
		m.length = n
	case is(name, "X-Aqueduct-Job-Id"):
		m.job = idTail(value)
	case is(name, "X-Aqueduct-Attempt"):
		n, err := strconv.ParseUint(string(value), 10, 16)
		if err != nil {
			return fmt.Errorf("attempt %q is not a number", value)
		}
		m.attempt = uint16(n)
	case is(name, "Connection"):
		m.last = is(value, "close")
	case is(name, "Transfer-Encoding"):
		m.chunked = true
	}
	return nil
}

// status returns a response's status code, or 0 if the start line is not a status line.
func (m *message) status() int {
	_, rest, _ := bytes.Cut(m.start, []byte(" "))
	code, _, _ := bytes.Cut(rest, []byte(" "))
	n, err := strconv.Atoi(string(code))
	if err != nil {
		return 0
	}
	return n
}

// path is the path of a request.
func (m *message) path() []byte {
	_, rest, _ := bytes.Cut(m.start, []byte(" "))
	path, _, _ := bytes.Cut(rest, []byte(" "))
	return path
}

func is(got []byte, want string) bool {
	return len(got) == len(want) && bytes.EqualFold(got, []byte(want))
}

func readLine(r *bufio.Reader) ([]byte, error) {
	line, err := r.ReadSlice('\n')
	if err != nil {
		return nil, err
	}
	return bytes.TrimRight(line, "\r\n"), nil
}

func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// idTail parses the last 16 hexadecimal digits of a job ID. It returns 0 if the ID is too short or not hexadecimal.
func idTail(id []byte) uint64 {
	if len(id) < 16 {
		return 0
	}
	var n uint64
	for _, c := range id[len(id)-16:] {
		switch {
		case c >= '0' && c <= '9':
			n = n<<4 | uint64(c-'0')
		case c >= 'a' && c <= 'f':
			n = n<<4 | uint64(c-'a'+10)
		default:
			return 0
		}
	}
	return n
}

// field returns the text value of a field of a flat JSON object whose values need no unescaping. The harness shares the cores with the
// system under test, so it avoids a JSON decoder.
func field(object []byte, name string) []byte {
	_, rest, found := bytes.Cut(object, []byte(`"`+name+`"`))
	if !found {
		return nil
	}
	rest = bytes.TrimLeft(rest, ": \t\r\n")
	if len(rest) == 0 || rest[0] != '"' {
		return nil
	}
	value, _, found := bytes.Cut(rest[1:], []byte(`"`))
	if !found {
		return nil
	}
	return value
}
