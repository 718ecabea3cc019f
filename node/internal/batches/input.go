package batches

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

const (
	// maxLineErrors is how many faults of an input file are reported.
	maxLineErrors = 20
	// lineOverhead is far more than a line needs besides its body.
	lineOverhead = 16 << 10
)

// lineReader reads the lines of an input file, without the blank ones.
type lineReader struct {
	scanner *bufio.Scanner
	source  *errorKeeper
	next    int // the number of the next line, from 0
	row     int // the position of the last line in the file, from 1 and with the blank lines
}

// errorKeeper remembers a reader's error, after which a bufio.Scanner would still return the incomplete line.
type errorKeeper struct {
	io.Reader
	err error
}

func (k *errorKeeper) Read(p []byte) (int, error) {
	n, err := k.Reader.Read(p)
	if !errors.Is(err, io.EOF) {
		k.err = err
	}
	return n, err
}

func newLineReader(content io.Reader, maxBytes int64) *lineReader {
	source := &errorKeeper{Reader: content}
	r := &lineReader{scanner: bufio.NewScanner(source), source: source}
	r.scanner.Buffer(make([]byte, min(maxBytes, 64<<10)), int(maxBytes))
	return r
}

// read returns the next line, which is valid until the next call. It returns io.EOF after the last line.
func (r *lineReader) read() ([]byte, error) {
	for r.scanner.Scan() && r.source.err == nil {
		r.row++
		if text := bytes.TrimSpace(bytes.TrimPrefix(r.scanner.Bytes(), []byte("\uFEFF"))); len(text) > 0 {
			r.next++
			return text, nil
		}
	}
	if err := r.scanner.Err(); err != nil {
		return nil, err
	}
	return nil, io.EOF
}

// line returns line n of a file that has been checked. The reader must not have passed it.
func (r *lineReader) line(n int) (batchwire.Line, error) {
	for {
		text, err := r.read()
		if err != nil {
			return batchwire.Line{}, fmt.Errorf("read line %d of the input file: %w", n+1, err)
		}
		if r.next <= n {
			continue
		}
		line, invalid := batchwire.ParseLine(text)
		if invalid != nil {
			return line, invalid
		}
		return line, nil
	}
}

// bodyLimit is the size of the largest body that a line may have, and the setting that decides it.
type bodyLimit struct {
	bytes   int64
	setting string
}

// bodyLimitOf gives a line the limits of a call: its route's max_body, and the node's memory for bodies. 0 means no limit.
func bodyLimitOf(maxBody, memory int64) bodyLimit {
	maxBody = cmp.Or(maxBody, batchwire.MaxFileBytes)
	if memory > 0 && memory < maxBody {
		return bodyLimit{memory, "an eighth of AQUIFER_MEMORY_LIMIT_MB"}
	}
	return bodyLimit{maxBody, "the route's max_body"}
}

// checkInput reads a batch's whole input. It sets Lines and Model, or else Invalid.
func (h *header) checkInput(content io.Reader, limit bodyLimit) error {
	r := newLineReader(content, limit.bytes+lineOverhead)
	c := lineChecker{header: h, limit: limit, rows: make(map[[idBytes]byte]int32)}
	for len(h.Invalid) < maxLineErrors {
		text, err := r.read()
		switch {
		case errors.Is(err, io.EOF) && r.next == 0:
			h.reject(0, &batchwire.LineError{Code: "empty_file", Message: "the input file must have at least one request"})
		case errors.Is(err, io.EOF) && len(h.Invalid) == 0:
			h.Lines = r.next
		case errors.Is(err, io.EOF): // an invalid file has no lines
		case errors.Is(err, bufio.ErrTooLong):
			h.reject(r.row+1, c.tooLarge())
		case err != nil:
			return err
		case r.next > batchwire.MaxLines:
			h.reject(r.row, &batchwire.LineError{
				Code: "too_many_requests", Message: fmt.Sprintf("the input file must have at most %d requests, got more", batchwire.MaxLines),
			})
		default:
			h.reject(r.row, c.check(text, r.row))
			continue
		}
		break
	}
	return nil
}

// reject records a fault of the input, unless e is nil.
func (h *header) reject(row int, e *batchwire.LineError) {
	if e != nil {
		e.Line = row
		h.Invalid = append(h.Invalid, *e)
	}
}

// lineChecker checks the lines of one file.
type lineChecker struct {
	header *header
	limit  bodyLimit
	rows   map[[idBytes]byte]int32 // by the hash of a custom_id
}

func (c *lineChecker) check(text []byte, row int) *batchwire.LineError {
	line, invalid := batchwire.ParseLine(text)
	if invalid != nil {
		return invalid
	}
	model, invalid := line.Check(c.header.Endpoint)
	if invalid != nil {
		return invalid
	}
	if len(c.rows) == 0 {
		c.header.Model = fmt.Sprintf("%.256s", model)
	}
	id := [idBytes]byte(hashParts(line.CustomID))
	if first, used := c.rows[id]; used {
		return &batchwire.LineError{
			Code: "duplicate_custom_id", Param: "custom_id", Message: fmt.Sprintf("custom_id must be unique, but line %d also has %.80q", first, line.CustomID),
		}
	}
	c.rows[id] = int32(row) //nolint:gosec // a file has fewer bytes
	if int64(len(line.Body)) > c.limit.bytes {
		return c.tooLarge()
	}
	return nil
}

func (c *lineChecker) tooLarge() *batchwire.LineError {
	return &batchwire.LineError{
		Code: "request_too_large", Param: "body", Message: fmt.Sprintf("body must have at most %d bytes, %s, got more", c.limit.bytes, c.limit.setting),
	}
}
