// Package bodymem charges the memory that a request takes to the node's budget for request bodies.
//
// That budget is an eighth of the memory limit, and WebSocket messages over 32 KiB may use half of it. When it is used up, a
// request gets 429 and a message waits. The node has three more budgets for bodies:
//
//   - An eighth for the responses of targets until they are stored. Beyond it, a response waits on disk, as any over 64 KiB does
//     while it is transferred.
//   - A sixteenth for the responses that POST /proxy relays. Beyond it, the client gets the job's event stream instead.
//   - A sixteenth for webhooks while they are encoded and signed. Beyond it, a delivery waits.
package bodymem

import (
	"bytes"
	"encoding/json/jsontext"
	"io"
	"math"
)

// Budget is the node's memory budget for request bodies. Its errors are faults of kind Overloaded.
type Budget interface {
	Reserve(bytes int64) error
	Release(bytes int64)
}

// freeBytes is what a request may use without a reservation, so that small requests are served while the budget is used up.
const freeBytes = 64 << 10

// Account is the memory of one request. It is not safe for concurrent use.
type Account struct {
	// Budget may be nil, which grants everything.
	Budget   Budget
	used     int64
	reserved int64
}

// Add records that the request takes n more bytes, or fewer if n is negative. The reservation only grows until Close.
func (a *Account) Add(n int64) error {
	a.used += n
	if a.Budget == nil || a.used <= max(a.reserved, freeBytes) {
		return nil
	}
	more := a.used - a.reserved
	if err := a.Budget.Reserve(more); err != nil {
		return err
	}
	a.reserved += more
	return nil
}

// Used returns the sum of all calls of Add.
func (a *Account) Used() int64 { return a.used }

// Close releases the reservation.
func (a *Account) Close() {
	if a.reserved > 0 {
		a.Budget.Release(a.reserved)
	}
	a.used, a.reserved = 0, 0
}

// ReadAll is io.ReadAll that charges the bytes as they arrive.
func (a *Account) ReadAll(src io.Reader) ([]byte, error) {
	return io.ReadAll(a.Reader(src, math.MaxInt64))
}

// Reader returns a reader that charges what it reads from src, up to limit bytes in all. It suits a buffer or a decoder's window
// that grows with the content.
func (a *Account) Reader(src io.Reader, limit int64) io.Reader { return &chargedReader{src, a, limit} }

type chargedReader struct {
	src     io.Reader
	account *Account
	left    int64
}

func (r *chargedReader) Read(p []byte) (int, error) {
	n, err := r.src.Read(p)
	charge := min(2*int64(n), r.left) // a buffer allocates ahead, and copies as it grows
	r.left -= charge
	if rejected := r.account.Add(charge); rejected != nil {
		return n, rejected
	}
	return n, err
}

// Lines returns a reader that charges the longest line of src, up to limit bytes. It suits a caller that holds one line at a time.
func (a *Account) Lines(src io.Reader, limit int64) io.Reader {
	return &lineReader{src: src, account: a, limit: limit}
}

type lineReader struct {
	src     io.Reader
	account *Account
	limit   int64
	open    int // the bytes since the last line break
}

func (r *lineReader) Read(p []byte) (int, error) {
	n, err := r.src.Read(p)
	before := r.open
	if r.open += n; bytes.IndexByte(p[:n], '\n') >= 0 {
		r.open = n - bytes.LastIndexByte(p[:n], '\n') - 1
	}
	if rejected := r.account.Add(min(int64(r.open), r.limit) - min(int64(before), r.limit)); rejected != nil {
		return n, rejected
	}
	return n, err
}

// Shape describes a JSON text before it is decoded.
type Shape struct {
	// Values counts the objects, arrays, member names and scalars.
	Values int
	// Depth is the deepest nesting of objects and arrays.
	Depth int
	// Bytes estimates the memory of the text when it is decoded into maps and slices, which can be 50 times its length.
	Bytes int64
}

// Measure returns the shape of text up to its first syntax error.
func Measure(text []byte) Shape {
	const valueBytes, mapBytes = 40, 300
	s := Shape{Bytes: int64(len(text))}
	d := jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	for {
		token, err := d.ReadToken()
		if err != nil {
			return s
		}
		kind := token.Kind()
		if kind == '{' {
			s.Bytes += mapBytes
		}
		if kind != '}' && kind != ']' {
			s.Values, s.Depth, s.Bytes = s.Values+1, max(s.Depth, d.StackDepth()), s.Bytes+valueBytes
		}
	}
}
