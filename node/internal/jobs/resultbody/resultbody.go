// Package resultbody writes a large result into a JSON response as a stream, so that a reader needs little memory.
//
// Open gives the job a short placeholder for a body. The caller encodes the job as usual, and Body.Write then sends that
// JSON with the stored body in place of the placeholder.
package resultbody

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json/jsontext"
	"errors"
	"io"
	"slices"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// readBytes is a reader's buffer. encodeBytes of it are encoded at a time, because escapes expand a byte to six. Both
	// are multiples of 3, so that base64 pads only the end.
	readBytes   = 63 << 10
	encodeBytes = 9 << 10
)

// Source opens the results of a store. It is safe for concurrent use. A nil Source has none.
type Source struct {
	Store store.Jobs
	// Memory and Files serve a store that is not a store.PayloadReader: a body passes through memory into a file.
	Memory *dispatch.Room
	Files  *tempfile.Dir
}

// Body is an open result. One goroutine may use it. A nil Body stands for a result that the job's state holds.
type Body struct {
	read        func(offset int64, p []byte) (int, error)
	file        *tempfile.Body // nil if read uses the store
	size        int64
	isText      bool
	placeholder string // as it appears in JSON
}

// Open opens up to limit bytes of a job's result, and returns the job with a placeholder. If the store has no more than
// the job's state does, Open returns the job unchanged and a nil Body. The caller must call Close.
func (src *Source) Open(ctx context.Context, s job.Snapshot, limit int64) (job.Snapshot, *Body, error) {
	if src == nil || !s.State.Result.KeptWhole() || limit <= int64(len(s.State.Result.Body)) {
		return s, nil, nil
	}
	result := *s.State.Result
	b := &Body{size: min(result.Length, limit)}
	result.Truncated = b.size < result.Length
	err := src.attach(ctx, b, s.Job.ID, result.Length)
	if err == nil {
		err = b.inspect(result.Truncated)
	}
	if err != nil {
		b.Close()
		if errors.Is(err, store.ErrNotFound) { // the result was cut, or this node has only a copy of its start
			err = nil
		}
		return s, nil, err
	}
	result.Body = []byte(rand.Text())
	if !b.isText {
		result.Body[0] = 0xff
	}
	b.placeholder, _ = job.Text(result.Body, false)
	s.State.Result = &result
	return s, b, nil
}

// attach connects b to a payload of the given length.
func (src *Source) attach(ctx context.Context, b *Body, id job.ID, length int64) error {
	if parts, ok := src.Store.(store.PayloadReader); ok {
		b.read = func(offset int64, p []byte) (int, error) { return parts.ReadPayload(ctx, id, offset, p) }
		_, err := b.read(length-1, make([]byte, 1))
		return err
	}
	lease := src.Memory.Lease(ctx)
	defer lease.End()
	if err := lease.Take(ctx, 2*length); err != nil { // the store has a copy of its own
		return err
	}
	payload, err := src.Store.Payload(ctx, id)
	if err != nil {
		return err
	}
	if int64(len(payload)) != length {
		return store.ErrNotFound
	}
	if b.file, err = src.Files.Store(payload); err != nil {
		lease.Keep(length)
		b.file = tempfile.InMemory(payload, lease.Detach())
	}
	b.read = func(offset int64, p []byte) (int, error) { return b.file.Reader().ReadAt(p, offset) }
	return nil
}

// inspect finds out whether the body is text. If the body is cut, text ends with its last whole character.
func (b *Body) inspect(cut bool) error {
	buf := make([]byte, readBytes)
	for at := int64(0); at < b.size; {
		piece := buf[:min(readBytes, b.size-at)]
		if _, err := b.ReadAt(piece, at); err != nil {
			return err
		}
		isLast := at+int64(len(piece)) == b.size
		if cut || !isLast {
			piece = wholeRunes(piece)
		}
		if !utf8.Valid(piece) {
			return nil
		}
		if at += int64(len(piece)); isLast {
			b.size = at
		}
	}
	b.isText = true
	return nil
}

// wholeRunes returns text without an incomplete last character.
func wholeRunes(text []byte) []byte {
	for at := len(text) - 1; at >= max(len(text)-utf8.UTFMax, 0); at-- {
		if !utf8.RuneStart(text[at]) {
			continue
		}
		if !utf8.FullRune(text[at:]) {
			return text[:at]
		}
		break
	}
	return text
}

// ReadAt implements io.ReaderAt, for a range within the body.
func (b *Body) ReadAt(p []byte, offset int64) (n int, err error) {
	for n < len(p) && err == nil {
		var more int
		more, err = b.read(offset+int64(n), p[n:])
		n += more
	}
	return n, err
}

// Size returns the length of the body in bytes.
func (b *Body) Size() int64 { return b.size }

// Reader returns a reader of the body.
func (b *Body) Reader() io.Reader { return io.NewSectionReader(b, 0, b.size) }

// Write passes encoded to write in pieces, with the body in place of its placeholder. After an error the output is not
// valid JSON, and the caller must abort its response.
func (b *Body) Write(encoded []byte, write func([]byte) error) error {
	before, after, found := bytes.Cut(encoded, []byte(b.placeholder))
	if err := write(before); err != nil || !found {
		return err
	}
	buf := make([]byte, readBytes)
	var out []byte
	for at := int64(0); at < b.size; {
		piece := buf[:min(readBytes, b.size-at)]
		if _, err := b.ReadAt(piece, at); err != nil {
			return err
		}
		if b.isText {
			piece = wholeRunes(piece)
		}
		for at += int64(len(piece)); len(piece) > 0; {
			part := piece[:min(len(piece), encodeBytes)]
			if b.isText {
				part = wholeRunes(part)
				out, _ = jsontext.AppendQuote(out[:0], part) // inspect has validated it
				out = slices.Delete(out[:len(out)-1], 0, 1)
			} else {
				out = base64.StdEncoding.AppendEncode(out[:0], part)
			}
			if err := write(out); err != nil {
				return err
			}
			piece = piece[len(part):]
		}
	}
	return write(after)
}

// Close frees what the body holds.
func (b *Body) Close() {
	if b != nil {
		b.file.Release()
	}
}
