package tempfile

import (
	"bytes"
	"errors"
	"io"
	"iter"
	"os"
	"sync/atomic"
)

const (
	// SmallBytes is the size up to which a body stays in memory, without a reservation.
	SmallBytes = 64 << 10
	// PieceBytes is the buffer of a body on its way to or from its file. Each slow connection holds one.
	PieceBytes = 16 << 10
	// checkBytes is how far a body grows between two calls of Dir.MayGrow.
	checkBytes = 256 << 10
)

// ErrNoSpace reports that a Dir takes no more bytes.
var ErrNoSpace = errors.New("no space for a temporary file")

// Dir keeps bodies in temporary files, and counts them. It is safe for concurrent use. A nil Dir has no space.
type Dir struct {
	// Path is the argument of Create.
	Path string
	// MayGrow reports whether files of this total size may grow. It may be nil.
	MayGrow func(total int64) bool
	// MayOpen reports whether a file descriptor can be spared. It may be nil.
	MayOpen func() bool
	// Writers, if not nil, is a semaphore for writes. Without it, a thousand downloads take a thread each, and their
	// goroutines keep all others from running.
	Writers chan struct{}

	bytes, files atomic.Int64
}

// Bytes returns the total size of the files.
func (d *Dir) Bytes() int64 { return d.bytes.Load() }

// Files returns the number of open files.
func (d *Dir) Files() int { return int(d.files.Load()) }

// Body is content that stays until all its users have called Release. Its creator is the first user, and must finish
// writing before it shares the body. A nil Body is empty.
type Body struct {
	content io.ReaderAt
	size    int64
	others  atomic.Int32 // the number of users, minus one
	free    func()

	dir  *Dir
	file *os.File // nil if the content is in memory
}

// Store returns a body in a new file.
func (d *Dir) Store(content []byte) (*Body, error) {
	if d == nil || d.MayOpen != nil && !d.MayOpen() {
		return nil, ErrNoSpace
	}
	file, err := Create(d.Path)
	if err != nil {
		return nil, err
	}
	d.files.Add(1)
	b := &Body{content: file, dir: d, file: file}
	b.free = func() {
		_ = file.Close() // the data is not needed any more
		d.files.Add(-1)
		d.bytes.Add(-b.size)
	}
	if err := b.Append(content); err != nil {
		b.Release()
		return nil, err
	}
	return b, nil
}

// InMemory returns a body without a file. The last Release calls free.
func InMemory(content []byte, free func()) *Body {
	return &Body{content: bytes.NewReader(content), size: int64(len(content)), free: free}
}

// Append adds p to a body from Store. After an error the body is unchanged.
func (b *Body) Append(p []byte) error {
	if writers := b.dir.Writers; writers != nil {
		writers <- struct{}{}
		defer func() { <-writers }()
	}
	n := int64(len(p))
	checkDue := b.size == 0 || b.size/checkBytes != (b.size+n)/checkBytes
	if checkDue && b.dir.MayGrow != nil && !b.dir.MayGrow(b.dir.Bytes()+n) {
		return ErrNoSpace
	}
	if _, err := b.file.WriteAt(p, b.size); err != nil {
		return err
	}
	b.size += n
	b.dir.bytes.Add(n)
	return nil
}

// Write implements io.Writer with Append.
func (b *Body) Write(p []byte) (int, error) {
	if err := b.Append(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Size returns the length of the body.
func (b *Body) Size() int64 {
	if b == nil {
		return 0
	}
	return b.size
}

// Reader returns a new reader of the body.
func (b *Body) Reader() *io.SectionReader { return io.NewSectionReader(b.content, 0, b.size) }

// Bytes reads the body into memory.
func (b *Body) Bytes() ([]byte, error) {
	content := make([]byte, b.size)
	_, err := b.content.ReadAt(content, 0)
	return content, err
}

// Pieces yields the body in pieces, each valid until the next. The sequence ends at the first error.
func (b *Body) Pieces() iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		buf := make([]byte, PieceBytes)
		for at := int64(0); at < b.size; at += PieceBytes {
			n, err := b.content.ReadAt(buf[:min(PieceBytes, b.size-at)], at)
			if !yield(buf[:n], err) || err != nil {
				return
			}
		}
	}
}

// Retain adds a user, and returns b. Only a user may call it.
func (b *Body) Retain() *Body {
	if b != nil {
		b.others.Add(1)
	}
	return b
}

// Release removes a user, and deletes the content if that was the last.
func (b *Body) Release() {
	if b != nil && b.others.Add(-1) < 0 {
		b.free()
	}
}
