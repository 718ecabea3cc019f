// Package bodymem charges the memory that a request takes to the node's budget for request bodies.
package bodymem

import (
	"bytes"
	"io"

	"github.com/go-json-experiment/json/jsontext"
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
func (a *Account) ReadAll(src io.Reader) ([]byte, error) { return io.ReadAll(chargedReader{src, a}) }

type chargedReader struct {
	src     io.Reader
	account *Account
}

func (r chargedReader) Read(p []byte) (int, error) {
	n, err := r.src.Read(p)
	if rejected := r.account.Add(2 * int64(n)); rejected != nil { // io.ReadAll allocates ahead, and copies at the end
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
